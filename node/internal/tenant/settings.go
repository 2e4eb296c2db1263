package tenant

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
)

// maxQuota bounds every number among the settings of a namespace.
const maxQuota = 1 << 50

// applySettings checks and stores the settings that are set. A zero removes a setting. The error is that of the first
// bad field, and ns must be dropped after it.
func (a *Admin) applySettings(ns *logv1.Namespace, given *carillonv1.NamespaceSettings) error {
	if given == nil {
		given = &carillonv1.NamespaceSettings{}
	}
	for _, err := range []error{
		setNumber(&ns.MaxTimers, "max_timers", given.MaxTimers),
		setNumber(&ns.MaxBytes, "max_bytes", given.MaxBytes),
		setNumber(&ns.ScheduleRate, "schedule_rate", given.ScheduleRate),
		setNumber(&ns.DeliveryRate, "delivery_rate", given.DeliveryRate),
		setMillis(&ns.LeaseMs, "lease", given.Lease, leaseRange),
		setMillis(&ns.InitialBackoffMs, "initial_backoff", given.InitialBackoff, backoffRange),
		setMillis(&ns.MaxBackoffMs, "max_backoff", given.MaxBackoff, backoffRange),
		setMillis(&ns.RetentionMs, "retention", given.Retention, retentionRange),
		setNumber(&ns.RetentionCount, "retention_count", given.RetentionCount),
		setNumber(&ns.RetentionBytes, "retention_bytes", given.RetentionBytes),
		convert.CheckUpTo("max_attempts", given.GetMaxAttempts(), raftfsm.MaxAttempts),
		setNumber(&ns.MaxAttempts, "max_attempts", given.MaxAttempts),
		a.setNotify(ns, given.Notify),
	} {
		if err != nil {
			return err
		}
	}
	if ns.RetentionMs == 0 && (given.GetRetentionCount() != 0 || given.GetRetentionBytes() != 0) {
		return apierr.InvalidBecause("retention", "0", "a count or bytes need a duration too, such as 7d")
	}
	if ns.MaxBackoffMs != 0 && ns.MaxBackoffMs < ns.InitialBackoffMs {
		expected := "at least initial_backoff, " + durationText(ns.InitialBackoffMs)
		return apierr.Invalid("max_backoff", durationText(ns.MaxBackoffMs), expected)
	}
	return nil
}

func (a *Admin) setNotify(ns *logv1.Namespace, given *string) (err error) {
	switch {
	case given == nil:
	case *given == convert.NoNotices:
		ns.Notify = nil
	default:
		ns.Notify, err = convert.NoticeTarget(*given, a.deps.WebhookOrigin)
	}
	return err
}

func setNumber(stored *int64, field string, given *int64) error {
	if given == nil {
		return nil
	}
	if *given < 0 || *given > maxQuota {
		return apierr.Invalid(field, fmt.Sprint(*given), fmt.Sprintf("1 to %d, or 0 for none", int64(maxQuota)))
	}
	*stored = *given
	return nil
}

// millisRange is the allowed range of a duration, ends included.
type millisRange struct{ least, most int64 }

var (
	leaseRange     = millisRange{least: raftfsm.MinLeaseMillis, most: raftfsm.MaxLeaseMillis}
	backoffRange   = millisRange{least: 1, most: raftfsm.MaxBackoffMillis}
	retentionRange = millisRange{least: raftfsm.DefaultRetentionMillis, most: raftfsm.MaxRetentionMillis}
)

func setMillis(stored *int64, field string, given *durationpb.Duration, allowed millisRange) error {
	if given == nil {
		return nil
	}
	duration := given.AsDuration()
	millis := duration.Milliseconds()
	if duration != 0 && (millis < allowed.least || millis > allowed.most) {
		expected := fmt.Sprintf("%s to %s, or 0 for the default", durationText(allowed.least), durationText(allowed.most))
		return apierr.Invalid(field, duration.String(), expected)
	}
	*stored = millis
	return nil
}

func durationText(millis int64) string { return (time.Duration(millis) * time.Millisecond).String() }

// publicSettings has the settings of a namespace that are not zero. ns may be nil.
func publicSettings(ns *logv1.Namespace) *carillonv1.NamespaceSettings {
	number := func(n int64) *int64 {
		if n == 0 {
			return nil
		}
		return &n
	}
	duration := func(millis int64) *durationpb.Duration {
		if millis == 0 {
			return nil
		}
		return convert.Duration(millis)
	}
	settings := &carillonv1.NamespaceSettings{
		MaxTimers:      number(ns.GetMaxTimers()),
		MaxBytes:       number(ns.GetMaxBytes()),
		ScheduleRate:   number(ns.GetScheduleRate()),
		DeliveryRate:   number(ns.GetDeliveryRate()),
		Lease:          duration(ns.GetLeaseMs()),
		InitialBackoff: duration(ns.GetInitialBackoffMs()),
		MaxBackoff:     duration(ns.GetMaxBackoffMs()),
		Retention:      duration(ns.GetRetentionMs()),
		RetentionCount: number(ns.GetRetentionCount()),
		RetentionBytes: number(ns.GetRetentionBytes()),
		MaxAttempts:    number(ns.GetMaxAttempts()),
	}
	if ns.GetNotify() != nil {
		settings.Notify = new(convert.PublicNotify(ns.Notify))
	}
	return settings
}
