package convert

import (
	"fmt"
	"strconv"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard/executor"
	"github.com/carillon-timers/carillon/transport/apierr"
)

// This file has what passes between the server and a consumer: deliveries one way; acks, nacks and lease extensions
// the other.

// FillDelivery writes a delivery into a message. The message may have been sent before: its buffers are reused.
func FillDelivery(into *carillonv1.Delivery, d executor.Delivery) {
	record, token := d.Record, d.Token
	into.Namespace = record.Namespace
	into.Id = record.ID
	into.Queue = record.Queue
	into.Payload = record.Payload
	into.ContentType = record.ContentType
	into.Headers = pairMap(record.Headers)
	into.Labels = pairMap(record.Labels)
	into.RunId = record.RunID()
	into.WantsNote = record.Extra.GetReporting().GetKeepRuns() > 0

	into.Due = reuseTimestamp(into.Due, record.Due)
	into.HandedOut = reuseTimestamp(into.HandedOut, d.DispatchedAt)
	if record.Extra.GetAtMostOnce() {
		into.Guarantee = carillonv1.Guarantee_GUARANTEE_AT_MOST_ONCE
		into.LeaseEnd = nil
	} else {
		into.Guarantee = carillonv1.Guarantee_GUARANTEE_AT_LEAST_ONCE
		into.LeaseEnd = reuseTimestamp(into.LeaseEnd, d.LeaseEnd)
	}

	into.Token = token.Append(into.Token[:0])
	into.Epoch = int64(token.Epoch)
	into.Revision = int64(token.Revision)
	into.Shard = int32(token.Shard)
	into.Attempt = int32(token.Attempt) + 1 // the log counts from 0
	into.Last = record.Retry.MaxAttempts > 0 && token.Attempt+1 >= record.Retry.MaxAttempts
}

// ParseToken parses the token of a delivery, without its signature. It refuses what no delivery can have carried.
func ParseToken(field string, b []byte) (raftfsm.Token, error) {
	token, err := raftfsm.ParseToken(b)
	if err != nil || checkNamespace(token.Namespace) != nil || CheckName("id", token.ID, raftfsm.MaxIDBytes) != nil {
		return raftfsm.Token{}, apierr.Invalid(field, apierr.Quote(string(b)), "the token of a delivery")
	}
	return token, nil
}

// RetryCommand counts a delivery as a failed attempt. The next attempt follows the timer's own back-off.
func RetryCommand(token raftfsm.Token, errorText string) *raftfsm.Command {
	return token.Retry(apierr.Truncate(errorText, raftfsm.MaxErrorBytes))
}

// ReleaseCommand makes the timer of a delivery ready again without counting an attempt.
func ReleaseCommand(token raftfsm.Token, reason string) *raftfsm.Command {
	cmd := RetryCommand(token, reason)
	cmd.GetRetry().Returned = true
	return cmd
}

// ReleaseUnansweredCommand is ReleaseCommand for a delivery whose consumer was lost, and may still be handling it. A
// cancel of that timer then answers FIRING.
func ReleaseUnansweredCommand(token raftfsm.Token, reason string) *raftfsm.Command {
	cmd := ReleaseCommand(token, reason)
	cmd.GetRetry().Lapsed = true
	return cmd
}

// NackCommand returns the command for a nack that CheckNacks has accepted.
func NackCommand(token raftfsm.Token, nack *carillonv1.Nack) *raftfsm.Command {
	cmd := RetryCommand(token, nack.Error)
	retry := cmd.GetRetry()
	retry.Dead = nack.Dead
	retry.HasDelay = nack.Delay != nil
	retry.DelayMs, _ = delayMillis("nacks.delay", nack.Delay) // CheckNacks has reported the error
	return cmd
}

// CheckWorkStart checks the start of a Work stream.
func CheckWorkStart(start *carillonv1.WorkStart) error {
	if start == nil {
		return errUnset("start", "the first message must carry start")
	}
	var first firstError
	first.check(CheckFields(start))
	first.check(CheckName("queue", start.Queue, raftfsm.MaxQueueBytes))
	first.check(CheckText("worker", start.Worker, MaxWorkerBytes))
	return first.err
}

// CheckWork checks a message of a Work stream, except for its start, its extensions and the content of its tokens.
func CheckWork(r *carillonv1.WorkRequest) error {
	if r.Credits < 0 {
		return apierr.Invalid("credits", strconv.Itoa(int(r.Credits)), fmt.Sprintf("0 to %d", MaxCredits))
	}
	var first firstError
	first.check(checkNoUnknownFields(r))
	first.check(CheckTokens("acks", r.Acks))
	first.check(CheckNotes("ack_notes", r.AckNotes, len(r.Acks)))
	first.check(CheckTokens("returns", r.Returns))
	first.check(CheckNacks(r.Nacks))
	return first.err
}

// CheckTokens checks the number and the sizes of tokens, not their content.
func CheckTokens(field string, tokens [][]byte) error {
	if err := CheckCount(field, len(tokens)); err != nil {
		return err
	}
	for i, token := range tokens {
		if err := checkTokenSize(field, i, token); err != nil {
			return err
		}
	}
	return nil
}

// CheckNacks checks nacks, except for the content of their tokens.
func CheckNacks(nacks []*carillonv1.Nack) error {
	var first firstError
	first.check(CheckCount("nacks", len(nacks)))
	for i := 0; i < len(nacks) && first.err == nil; i++ {
		first.check(checkNoUnknownFields(nacks[i]))
		first.check(checkTokenSize("nacks", i, nacks[i].GetToken()))
		first.millis(delayMillis("nacks.delay", nacks[i].GetDelay()))
	}
	return first.err
}

// Leases checks lease extensions and returns their lengths in milliseconds; 0 means the timer's own lease.
func Leases(field string, items []*carillonv1.Extend) ([]int64, error) {
	if err := CheckCount(field, len(items)); err != nil {
		return nil, err
	}
	var first firstError
	leases := make([]int64, len(items))
	for i, item := range items {
		first.check(checkNoUnknownFields(item))
		first.check(checkTokenSize(field, i, item.Token))
		leases[i] = first.millis(leaseMillis(field+".lease", item.Lease))
	}
	return leases, first.err
}

// checkTokenSize bounds a token before it is parsed, because a stream echoes even a token that it cannot parse.
func checkTokenSize(field string, i int, token []byte) error {
	if len(token) > MaxTokenBytes {
		item := fmt.Sprintf("%s[%d]", field, i)
		return apierr.Invalid(item, apierr.ByteCount(len(token)), "tokens of "+atMostBytes(MaxTokenBytes))
	}
	return nil
}
