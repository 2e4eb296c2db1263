package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"iter"
	"time"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// DeadReason says why a timer died.
type DeadReason int32

// The reasons.
const (
	// DeadAttempts means that the last attempt failed, or that its lease ended.
	DeadAttempts = DeadReason(carillonv1.DeadReason_DEAD_REASON_ATTEMPTS)
	// DeadRefused means that the consumer refused the timer for good: by Refuse, or by a webhook's status 410.
	DeadRefused = DeadReason(carillonv1.DeadReason_DEAD_REASON_REFUSED)
)

func (r DeadReason) String() string {
	return enumWord(carillonv1.DeadReason(r), "DEAD_REASON_", "reason")
}

// DeadLetter is a timer that is no longer retried, unless it is redriven.
type DeadLetter struct {
	// Key names the dead letter; opaque.
	Key string
	// Timer is the timer as it was, with its payload. Due is the due time of the run that failed.
	Timer     Timer
	Namespace string
	Reason    DeadReason
	LastError string
	Attempts  int
	Died      time.Time
	Shard     int
}

// DeadQuery asks for dead letters. Unless NewestFirst is set, they come shard by shard in the order in which they died.
type DeadQuery struct {
	// Queue selects the dead letters of one queue. Empty means any target.
	Queue string
	// Limit is the size of a page, 1 to 1,000. 0 means 100. A page also ends at 1 MiB.
	Limit int
	// Cursor is DeadPage.Next of the previous page, or empty for the first.
	Cursor string
	// Search is a text that the timer's ID or the last error must contain, in upper or lower case.
	Search string
	// ErrorGroup selects the dead letters of the ErrorGroup with this name.
	ErrorGroup string
	// NewestFirst sorts the dead letters of all shards by the time of their death. Each page then looks at all dead letters
	// of the namespace.
	NewestFirst bool
}

func (q DeadQuery) request(namespace string) *carillonv1.ListDeadLettersRequest {
	return &carillonv1.ListDeadLettersRequest{
		Namespace:   namespace,
		Queue:       q.Queue,
		Limit:       int32Of(q.Limit),
		Cursor:      q.Cursor,
		Search:      q.Search,
		ErrorGroup:  q.ErrorGroup,
		NewestFirst: q.NewestFirst,
	}
}

// DeadPage is a page of dead letters; Next is empty on the last one.
type DeadPage struct {
	Letters []DeadLetter
	Next    string
	// Total counts the dead letters of all pages; only with NewestFirst.
	Total int64
}

// DeadLetterPage returns one page of dead letters. Errors: *InvalidError, *NotSupportedError, ErrUnavailable, ErrClosed.
func (c *Client) DeadLetterPage(ctx context.Context, q DeadQuery) (DeadPage, error) {
	pb, err := read(ctx, c, "dead letters", "", (*endpoint).ListDeadLetters, q.request(c.cfg.Namespace))
	return DeadPage{Letters: each(pb.GetLetters(), deadLetterOf), Next: pb.GetNextCursor(), Total: pb.GetTotal()}, err
}

// ErrorGroup counts the dead letters whose last errors are alike.
type ErrorGroup struct {
	// Name is the first line of the error, with "*" in place of each word that has a digit, except for status codes.
	Name  string
	Count int64
	// LastDied is when the newest of them died.
	LastDied time.Time
}

// ErrorGroups returns the 100 largest groups among the dead letters that a query selects, the largest first. The errors
// are those of DeadLetterPage.
func (c *Client) ErrorGroups(ctx context.Context, q DeadQuery) ([]ErrorGroup, error) {
	q.NewestFirst, q.Limit, q.Cursor = true, 1, ""
	request := q.request(c.cfg.Namespace)
	request.GroupErrors = true
	pb, err := read(ctx, c, "error groups", "", (*endpoint).ListDeadLetters, request)
	return each(pb.GetGroups(), func(g *carillonv1.ErrorGroup) ErrorGroup {
		return ErrorGroup{Name: g.GetName(), Count: g.GetCount(), LastDied: timeOf(g.GetLastDied())}
	}), err
}

func deadLetterOf(pb *carillonv1.DeadLetter) DeadLetter {
	return DeadLetter{
		Key:       pb.GetKey(),
		Timer:     timerOf(pb.GetTimer()),
		Namespace: pb.GetTimer().GetNamespace(),
		Reason:    DeadReason(pb.GetReason()),
		LastError: pb.GetLastError(),
		Attempts:  int(pb.GetAttempts()),
		Died:      timeOf(pb.GetDied()),
		Shard:     int(pb.GetShard()),
	}
}

// DeadLetters goes through the dead letters page by page, as List does.
func (c *Client) DeadLetters(ctx context.Context, q DeadQuery) iter.Seq2[DeadLetter, error] {
	return pages(q.Cursor, func(cursor string) ([]DeadLetter, string, error) {
		q.Cursor = cursor
		page, err := c.DeadLetterPage(ctx, q)
		return page.Letters, page.Next, err
	})
}

// Letters selects dead letters, by either Keys or All. All must be set explicitly, so that an empty list of keys never
// purges everything.
type Letters struct {
	// Keys of the dead letters, any number.
	Keys []string
	// All selects all dead letters of the namespace. Queue, Search and ErrorGroup narrow that as in DeadQuery.
	All                       bool
	Queue, Search, ErrorGroup string
	// RequestID is as in Timer; it covers all that one call of Redrive or Purge does.
	RequestID string
}

func (l Letters) check() error {
	switch {
	case l.All == (len(l.Keys) > 0):
		return invalid("keys", "", "either keys or all must be given")
	case l.Queue != "" && !l.All:
		return invalid("queue", quote(l.Queue), "goes with all, not with keys")
	case l.Search != "" && !l.All:
		return invalid("search", quote(l.Search), "goes with all, not with keys")
	case l.ErrorGroup != "" && !l.All:
		return invalid("error group", quote(l.ErrorGroup), "goes with all, not with keys")
	}
	return nil
}

// noLetter is ErrNotFound for a dead letter.
type noLetter struct{}

func (noLetter) Error() string { return "no such dead letter" }

func (noLetter) Is(target error) bool { return target == ErrNotFound }

// LetterFailure is a dead letter that was not redriven or purged. Err is ErrNotFound (no such dead letter),
// ErrAlreadyExists (a timer has its ID), or another error.
type LetterFailure struct {
	Key string
	Err error
}

// LettersError lists the dead letters that failed. Done counts those that succeeded.
type LettersError struct {
	Done   int64
	Failed []LetterFailure
}

func (e *LettersError) Error() string {
	first := e.Failed[0]
	return fmt.Sprintf("%d done, %d failed, first %s: %v", e.Done, len(e.Failed), quote(first.Key), first.Err)
}

// Unwrap returns the error of the first one that failed.
func (e *LettersError) Unwrap() error { return e.Failed[0].Err }

// Redrive turns dead letters into timers again, due at once and with no failed attempts. Each keeps its ID, except that
// a run of a recurring timer gets the ID that OverlapAllow would give it.
//
// It returns how many were redriven. The error is a *LettersError if some were refused. Other errors end the call
// early, with the count so far: *InvalidError, *OverloadedError, ErrUnavailable, ErrUnknown, ErrClosed.
func (c *Client) Redrive(ctx context.Context, l Letters) (int64, error) {
	return c.letters("redrive", l, func(keys []string, requestID string) (int64, lettersAnswer, error) {
		pb, err := write(ctx, c, "redrive", "", (*endpoint).Redrive, &carillonv1.RedriveRequest{
			Namespace:  c.cfg.Namespace,
			Keys:       keys,
			Queue:      l.Queue,
			Search:     l.Search,
			ErrorGroup: l.ErrorGroup,
			RequestId:  requestID,
		})
		return pb.GetRedriven(), pb, err
	})
}

// Purge deletes dead letters for good. Its results are as those of Redrive.
func (c *Client) Purge(ctx context.Context, l Letters) (int64, error) {
	return c.letters("purge", l, func(keys []string, requestID string) (int64, lettersAnswer, error) {
		pb, err := write(ctx, c, "purge", "", (*endpoint).Purge, &carillonv1.PurgeRequest{
			Namespace:  c.cfg.Namespace,
			Keys:       keys,
			Queue:      l.Queue,
			Search:     l.Search,
			ErrorGroup: l.ErrorGroup,
			RequestId:  requestID,
		})
		return pb.GetPurged(), pb, err
	})
}

// lettersAnswer is what the responses to Redrive and Purge have in common.
type lettersAnswer interface {
	GetFailed() []*carillonv1.LetterError
	GetMore() bool
}

// letters makes as many calls as it takes. Each has its own request ID, which is derived from the first.
func (c *Client) letters(
	name string, l Letters, call func(keys []string, requestID string) (done int64, answer lettersAnswer, err error),
) (int64, error) {
	if err := l.check(); err != nil {
		return 0, wrap(name, "", err)
	}
	fillRequestID(&l.RequestID)
	result := &LettersError{}
	seen := make(map[string]bool) // the keys that have failed; with All, each call meets them again
	keys := l.Keys
	for n := 0; ; n++ {
		some := keys[:min(len(keys), maxLetters)]
		keys = keys[len(some):]
		done, answer, err := call(some, nthRequestID(l.RequestID, n))
		if err != nil {
			return result.Done, err
		}
		news := done > 0
		result.Done += done
		for _, f := range answer.GetFailed() {
			if !seen[f.GetKey()] {
				seen[f.GetKey()], news = true, true
				err := itemErrorOf(f.GetError())
				if err == ErrNotFound {
					err = noLetter{}
				}
				result.Failed = append(result.Failed, LetterFailure{Key: f.GetKey(), Err: err})
			}
		}
		if len(keys) == 0 && (!l.All || !answer.GetMore() || !news) {
			break
		}
	}
	if len(result.Failed) > 0 {
		return result.Done, wrap(name, "", result)
	}
	return result.Done, nil
}

// nthRequestID derives the request ID of the nth call, counted from 0.
func nthRequestID(id string, n int) string {
	if n == 0 {
		return id
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s/%d", id, n))
	return hex.EncodeToString(sum[:16])
}
