package transport

import (
	"errors"
	"time"
)

// QuotaError says that a namespace is full; nothing was applied. Unlike an overload it does not pass by itself.
type QuotaError struct {
	// Quota is the setting of the namespace: max_timers or max_bytes. Limit says it in words.
	Quota, Limit string
}

func (e *QuotaError) Error() string {
	return "limit reached: " + e.Limit + "; cancel timers, purge dead letters or raise the quota"
}

// quotaRetryAfter paces the clients that do not know a quota from an overload, and try again.
const quotaRetryAfter = time.Second

// quotaOf is one answer for a batch all of whose items were refused by the same quota; else nil.
func quotaOf(outcomes []Outcome) error {
	var first *QuotaError
	for _, o := range outcomes {
		full, ok := errors.AsType[*QuotaError](o.Err)
		if !ok || first != nil && *full != *first {
			return nil
		}
		first = full
	}
	if first == nil { // of an empty batch
		return nil
	}
	return first
}
