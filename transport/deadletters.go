package transport

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
)

// letterKey identifies a dead letter by its shard and its key there. As a cursor with an empty key, it is the position
// before the shard's first letter.
type letterKey struct {
	shard int
	key   string
}

// maxLetterKeyBytes is above the longest key of a dead letter.
const maxLetterKeyBytes = 128

func (k letterKey) String() string { return fmt.Sprintf("%d-%s", k.shard, k.key) }

// parseLetterKey is the inverse of letterKey.String. shards is the number of shards.
func parseLetterKey(field, text string, shards int) (letterKey, error) {
	number, key, hasDash := strings.Cut(text, "-")
	n, err := strconv.ParseUint(number, 10, 16)
	validShard := err == nil && int(n) < max(shards, 1)
	if !hasDash || !validShard || convert.CheckText(field, text, maxLetterKeyBytes) != nil {
		return letterKey{}, errNoLetterKey(field, text)
	}
	return letterKey{shard: int(n), key: key}, nil
}

func errNoLetterKey(field, text string) error {
	return apierr.Invalid(field, apierr.Quote(text), "the key of a dead letter, as carillon dead list shows it")
}

// letterSelection is what the requests about dead letters select by.
type letterSelection interface {
	GetNamespace() string
	GetQueue() string
	GetSearch() string
	GetErrorGroup() string
}

// selectsByText reports whether a selection needs more than a queue, which is all that a log command can select by.
func selectsByText(r letterSelection) bool { return r.GetSearch() != "" || r.GetErrorGroup() != "" }

// lettersQuery asks for the dead letters of a selection.
func lettersQuery(r letterSelection, limit int) raftfsm.ListQuery {
	query := raftfsm.ListQuery{Namespace: convert.Namespace(r.GetNamespace()), Limit: limit, Dead: true}
	if r.GetQueue() != "" || selectsByText(r) {
		query.Filter = &logv1.Filter{
			Queue:      convert.StoredQueue(r.GetQueue()),
			Search:     r.GetSearch(),
			ErrorGroup: r.GetErrorGroup(),
			OfLetters:  selectsByText(r),
		}
	}
	return query
}

// lettersChecksum is the checksum in the cursors of a list of dead letters. Fields that earlier versions lack are added
// only if they are set, so that their cursors stay valid.
func lettersChecksum(r *carillonv1.ListDeadLettersRequest) string {
	parts := []string{convert.Namespace(r.Namespace), r.Queue}
	if selectsByText(r) || r.NewestFirst {
		parts = append(parts, r.Search, r.ErrorGroup, strconv.FormatBool(r.NewestFirst))
	}
	return convert.QueryChecksum(parts...)
}

func (d *deliveryService) ListDeadLetters(
	ctx context.Context, r *carillonv1.ListDeadLettersRequest,
) (*carillonv1.ListDeadLettersResponse, error) {
	switch {
	case r.NewestFirst:
		return d.listNewestLetters(ctx, r)
	case r.GroupErrors:
		return nil, apierr.InvalidBecause("group_errors", "true", "only with newest_first")
	}
	return d.listLettersByShard(ctx, r)
}

// maxErrorGroups is how many groups of dead letters a response has at most.
const maxErrorGroups = 100

func (d *deliveryService) listNewestLetters(
	ctx context.Context, r *carillonv1.ListDeadLettersRequest,
) (*carillonv1.ListDeadLettersResponse, error) {
	backend, checksum := d.server.backend, lettersChecksum(r)
	after, err := convert.ParseTimeCursor(r.Cursor, checksum)
	if err != nil {
		return nil, err
	}
	query := lettersQuery(r, cmp.Or(int(r.Limit), defaultPageItems))
	query.ByTime = &logv1.ByTime{After: after, GroupErrors: r.GroupErrors}
	page, err := backend.List(ctx, query)
	if err != nil {
		return nil, err
	}
	resp := &carillonv1.ListDeadLettersResponse{Total: page.Count}
	show := func(ctx context.Context, status raftfsm.Status) *carillonv1.DeadLetter {
		return d.deadLetter(ctx, backend.ShardOf(query.Namespace, status.Record.Extra.GetDead().GetId()), status)
	}
	resp.Letters, resp.NextCursor = pageByTime(ctx, page, checksum, show)
	groups := page.Groups.Sorted()
	for _, group := range groups[:min(len(groups), maxErrorGroups)] {
		resp.Groups = append(resp.Groups, &carillonv1.ErrorGroup{
			Name:     group.Name,
			Count:    group.Count,
			LastDied: convert.Timestamp(group.LastDiedMs),
		})
	}
	return resp, nil
}

// listLettersByShard reads one shard after the other until the page is full.
func (d *deliveryService) listLettersByShard(
	ctx context.Context, r *carillonv1.ListDeadLettersRequest,
) (*carillonv1.ListDeadLettersResponse, error) {
	backend := d.server.backend
	shards := max(backend.Shards(), 1)
	checksum := lettersChecksum(r)
	position, _, err := convert.ParseCursor(r.Cursor, checksum)
	var last letterKey // everything up to it is in this page or an earlier one
	if err == nil && position != "" {
		last, err = parseLetterKey("cursor", position, shards)
	}
	if err != nil {
		return nil, err
	}
	resp := &carillonv1.ListDeadLettersResponse{}
	size := 0
	query := lettersQuery(r, cmp.Or(int(r.Limit), defaultPageItems))
	for last.shard < max(shards, backend.Shards()) { // a read may reveal that the shards were split
		query.After = last.key
		page, err := backend.ListShard(ctx, last.shard, query)
		if err != nil {
			return nil, err
		}
		for _, status := range page.Timers {
			letter := d.deadLetter(ctx, last.shard, status)
			size += letter.SizeVT()
			if n := len(resp.Letters); n == query.Limit || (n > 0 && size > maxMessageBytes) {
				resp.NextCursor = convert.Cursor(last.String(), checksum)
				return resp, nil
			}
			resp.Letters = append(resp.Letters, letter)
			last.key = status.Record.ID
		}
		if page.More {
			last.key = cmp.Or(page.Last, last.key) // the shard may have scanned beyond the last match
			resp.NextCursor = convert.Cursor(last.String(), checksum)
			return resp, nil
		}
		last = letterKey{shard: last.shard + 1}
	}
	return resp, nil
}

// deadLetter shows a dead letter as the timer that it was.
func (d *deliveryService) deadLetter(ctx context.Context, s int, status raftfsm.Status) *carillonv1.DeadLetter {
	dead := status.Record.Extra.GetDead()
	return &carillonv1.DeadLetter{
		Key:       letterKey{shard: s, key: status.Record.ID}.String(),
		Timer:     convert.TimerStatusFor(d.server.maySchedule(ctx), status, s).Timer,
		Reason:    carillonv1.DeadReason(dead.GetReason()),
		LastError: status.Record.LastError,
		Attempts:  int32(dead.GetAttempts()),
		Died:      convert.Timestamp(dead.GetAtMs()),
		Shard:     int32(s),
	}
}

func (d *deliveryService) Redrive(ctx context.Context, r *carillonv1.RedriveRequest) (*carillonv1.RedriveResponse, error) {
	b, err := d.processLetters(ctx, r, func(p *logv1.Purge) *raftfsm.Command {
		return &raftfsm.Command{Kind: &logv1.Command_Redrive{Redrive: &logv1.Redrive{
			Namespace: p.Namespace,
			Keys:      p.Keys,
			Queue:     p.Queue,
			Limit:     p.Limit,
			RequestId: p.RequestId,
		}}}
	})
	return &carillonv1.RedriveResponse{Redriven: b.done, Failed: b.failed, More: b.more}, err
}

func (d *deliveryService) Purge(ctx context.Context, r *carillonv1.PurgeRequest) (*carillonv1.PurgeResponse, error) {
	b, err := d.processLetters(ctx, r, func(p *logv1.Purge) *raftfsm.Command {
		return &raftfsm.Command{Kind: &logv1.Command_Purge{Purge: p}}
	})
	return &carillonv1.PurgeResponse{Purged: b.done, Failed: b.failed, More: b.more}, err
}

// letterRequest is a request to redrive or to purge.
type letterRequest interface {
	letterSelection
	GetKeys() []string
	GetRequestId() string
}

// processLetters redrives or purges the letters of a request. command makes a shard's command from the fields that
// both kinds share.
//
// The shards are taken one after the other, in order, so that a retry with the same request ID does and reports the
// same. An error leaves done what was done before it, and the retry counts that too. The cost is a commit on every
// shard, even on one without letters.
func (d *deliveryService) processLetters(
	ctx context.Context, r letterRequest, command func(*logv1.Purge) *raftfsm.Command,
) (*letterBatch, error) {
	b := &letterBatch{backend: d.server.backend, request: r, command: command}
	shards := max(b.backend.Shards(), 1)
	keys, err := keysByShard(r, shards)
	if err != nil {
		return b, err
	}
	for n := range shards {
		b.commandsSent = 0
		switch {
		case keys != nil:
			err = b.processKeys(ctx, n, keys[n])
		case b.done >= convert.MaxListItems:
			b.more = true // the remaining shards may have letters
			return b, nil
		case selectsByText(r):
			err = b.processListed(ctx, n, "")
		default:
			err = b.processShard(ctx, n)
		}
		if err != nil {
			return b, err
		}
	}
	return b, nil
}

// keysByShard returns the keys that a request names. It is nil if the request means all letters.
func keysByShard(r letterRequest, shards int) (map[int][]string, error) {
	texts := r.GetKeys()
	if err := convert.CheckCount("keys", len(texts)); err != nil || len(texts) == 0 {
		return nil, err
	}
	const withoutKeys = "only without keys"
	switch {
	case r.GetQueue() != "":
		return nil, apierr.InvalidBecause("queue", apierr.Quote(r.GetQueue()), withoutKeys)
	case r.GetSearch() != "":
		return nil, apierr.InvalidBecause("search", apierr.Quote(r.GetSearch()), withoutKeys)
	case r.GetErrorGroup() != "":
		return nil, apierr.InvalidBecause("error_group", apierr.Quote(r.GetErrorGroup()), withoutKeys)
	}
	keys := make(map[int][]string)
	for i, text := range texts {
		field := fmt.Sprintf("keys[%d]", i)
		letter, err := parseLetterKey(field, text, shards)
		switch {
		case err != nil:
			return nil, err
		case letter.key == "":
			return nil, errNoLetterKey(field, text)
		case slices.Contains(keys[letter.shard], letter.key):
			return nil, apierr.Invalid(field, apierr.Quote(text), "keys that differ")
		}
		keys[letter.shard] = append(keys[letter.shard], letter.key)
	}
	return keys, nil
}

// letterBatch is the progress of one Redrive or Purge.
type letterBatch struct {
	backend Backend
	request letterRequest
	command func(*logv1.Purge) *raftfsm.Command
	// commandsSent counts the commands to the current shard.
	commandsSent int
	// remembered is true if a shard has answered a command with keys from its memory of request IDs.
	remembered bool

	done   int64
	failed []*carillonv1.LetterError
	more   bool
}

// send sends one command to shard n. Each command after the first gets a request ID that is derived from the
// request's, so that a retry derives the same.
func (b *letterBatch) send(ctx context.Context, n int, keys []string, limit int) (raftfsm.Result, error) {
	id := b.request.GetRequestId()
	if id != "" && b.commandsSent > 0 {
		hash := sha256.Sum256(fmt.Appendf(nil, "%s/%d", id, b.commandsSent))
		id = fmt.Sprintf("%x", hash)[:raftfsm.MaxRequestIDBytes]
	}
	b.commandsSent++
	outcome := b.backend.ApplyShard(ctx, n, b.command(&logv1.Purge{
		Namespace: convert.Namespace(b.request.GetNamespace()),
		Keys:      keys,
		Queue:     convert.StoredQueue(b.request.GetQueue()),
		Limit:     uint32(limit),
		RequestId: convert.RequestID(id),
	}))
	err := outcome.Err
	if err == nil {
		err = shard.ErrOf(outcome.Result)
	}
	if err != nil {
		return outcome.Result, fmt.Errorf("shard %d, with %d letters done before: %w", n, b.done, err)
	}
	b.done += outcome.Count
	b.remembered = b.remembered || (len(keys) > 0 && len(outcome.Items) == 0)
	return outcome.Result, nil
}

// recordFailures counts the items that failed, and lists as many as fit into a response. In a retry, a letter that is
// gone was done by the first try.
func (b *letterBatch) recordFailures(n int, items []raftfsm.Result, isRetry bool) (failed int) {
	for _, item := range items {
		err := shard.ErrOf(item)
		if err == nil || (isRetry && errors.Is(err, shard.ErrNotFound)) {
			continue
		}
		failed++
		if len(b.failed) < convert.MaxListItems {
			key := letterKey{shard: n, key: item.Key}
			b.failed = append(b.failed, &carillonv1.LetterError{Key: key.String(), Error: apierr.FailureOf(err).Item()})
		}
	}
	return failed
}

// processKeys processes letters of shard n by their keys.
//
// A shard stops before a command grows too large, and lists the keys that it has processed. Its remembered response to
// a retry lists none. Then all keys are sent again, and those that are gone count as done.
func (b *letterBatch) processKeys(ctx context.Context, n int, keys []string) error {
	isRetry := false
	remaining := keys
	for tries := 0; len(remaining) > 0; tries++ {
		result, err := b.send(ctx, n, remaining, 0)
		if err != nil {
			return err
		}
		b.recordFailures(n, result.Items, isRetry)
		if result.Answer != raftfsm.AnswerMore {
			return nil
		}
		isRetry = isRetry || len(result.Items) == 0
		if tries > len(keys) {
			return fmt.Errorf("%w: shard %d makes no progress with the keys", shard.ErrUnavailable, n)
		}
		remaining = slices.DeleteFunc(slices.Clone(remaining), func(key string) bool {
			return slices.ContainsFunc(result.Items, func(item raftfsm.Result) bool { return item.Key == key })
		})
	}
	return nil
}

// processShard processes the letters of shard n from the first on. Letters that fail stay at the front and would block
// the rest, so the letters behind them are listed and processed by key.
func (b *letterBatch) processShard(ctx context.Context, n int) error {
	result, err := b.send(ctx, n, nil, b.capacity())
	if err != nil {
		return err
	}
	failed := b.recordFailures(n, result.Items, false)
	if result.Answer != raftfsm.AnswerMore {
		return nil
	}
	if failed == 0 {
		b.more = true
		return nil
	}
	return b.processListed(ctx, n, result.Items[len(result.Items)-1].Key)
}

// processListed lists the selected letters of shard n that come after a key, and processes them by their keys.
//
// A retry lists other letters than the first try did, because those are gone. The shard answers such a command from its
// memory and leaves the letters, so the caller is told that there are more.
func (b *letterBatch) processListed(ctx context.Context, n int, after string) error {
	for b.capacity() > 0 {
		query := lettersQuery(b.request, b.capacity())
		query.After = after
		page, err := b.backend.ListShard(ctx, n, query)
		if err != nil {
			return err
		}
		var keys []string
		for _, status := range page.Timers {
			keys = append(keys, status.Record.ID)
		}
		if err := b.processKeys(ctx, n, keys); err != nil {
			return err
		}
		b.more = b.more || b.remembered
		if !page.More || page.Last <= after {
			return nil
		}
		after = page.Last
	}
	b.more = true
	return nil
}

// capacity returns how many more letters the call may process.
func (b *letterBatch) capacity() int { return convert.MaxListItems - int(b.done) }
