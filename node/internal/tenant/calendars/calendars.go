package calendars

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/shard/recur"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/convert"
)

var calendarNames = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_-]{0,62}$`)

// Metadata is the cluster's metadata. *metadata.Store implements it.
type Metadata interface {
	State() *metadata.State
	UpdateRecords(ctx context.Context, namespace string, change func(*logv1.Tenancy) error) error
}

// Deps is what a Service needs of its node.
type Deps struct {
	Metadata Metadata
	// Zones are the time-zone rules by which iCalendar files are read; nil for the embedded ones.
	Zones *recur.Zones
	// Rearm waits until the nodes have re-armed their timers by the current calendars.
	Rearm func(ctx context.Context)
	// TimeOf is a namespace's time in Unix milliseconds.
	TimeOf func(namespace string) int64
}

// Service serves carillon.v1.Calendars. It keeps no state.
type Service struct {
	carillonv1.UnimplementedCalendarsServer
	deps Deps
}

// New returns the service.
func New(deps Deps) *Service { return &Service{deps: deps} }

// Days returns the days of a calendar; nil if there is none of that name.
func (s *Service) Days(namespace, name string) recur.Days {
	return s.deps.Metadata.State().Tenancy.Calendar(namespace, name).GetDays()
}

// Put creates or replaces a calendar.
func (s *Service) Put(ctx context.Context, r *carillonv1.PutCalendarRequest) (*carillonv1.Calendar, error) {
	if !calendarNames.MatchString(r.Name) {
		const expected = "a letter and up to 62 more of [A-Za-z0-9_-], such as holidays-de"
		return nil, apierr.Invalid("name", apierr.Quote(r.Name), expected)
	}
	namespace := convert.Namespace(r.Namespace)
	days, response, err := convert.Calendar(ctx, r, s.deps.Zones, time.UnixMilli(s.deps.TimeOf(namespace)))
	if err != nil {
		return nil, err
	}
	calendar := &logv1.Calendar{Namespace: namespace, Name: r.Name, Days: days}
	err = s.update(ctx, namespace, func(all *logv1.Tenancy) error { return metadata.Calendars.Put(all, calendar) })
	if err != nil {
		return nil, err
	}
	return response, nil
}

// List lists the calendars of a namespace by name, and warns of those that run out.
func (s *Service) List(_ context.Context, r *carillonv1.ListCalendarsRequest) (*carillonv1.ListCalendarsResponse, error) {
	state := s.deps.Metadata.State()
	if !state.Formed() {
		return nil, metadata.ErrNotReady
	}
	namespace := convert.Namespace(r.Namespace)
	list := &carillonv1.ListCalendarsResponse{}
	for _, stored := range metadata.Calendars.Of(state.Tenancy.Stored, namespace) {
		calendar := publicCalendar(stored)
		warning := recur.Days(stored.Days).RunOutWarning(stored.Name, time.UnixMilli(s.deps.TimeOf(namespace)))
		if warning != "" {
			calendar.Warnings = []string{warning}
		}
		list.Calendars = append(list.Calendars, calendar)
	}
	slices.SortFunc(list.Calendars, func(a, b *carillonv1.Calendar) int { return cmp.Compare(a.Name, b.Name) })
	return list, nil
}

// Delete deletes a calendar, and returns it.
func (s *Service) Delete(ctx context.Context, r *carillonv1.DeleteCalendarRequest) (*carillonv1.Calendar, error) {
	namespace := convert.Namespace(r.Namespace)
	var deleted *carillonv1.Calendar
	err := s.update(ctx, namespace, func(all *logv1.Tenancy) error {
		stored := metadata.Calendars.Find(all, namespace, r.Name)
		switch {
		case stored != nil:
			deleted = publicCalendar(stored)
			metadata.Calendars.Delete(all, namespace, r.Name)
		case deleted == nil: // otherwise an earlier attempt of this call has deleted it
			expected := fmt.Sprintf("a calendar of namespace %s (carillon calendar list)", namespace)
			return apierr.Invalid("name", apierr.Quote(r.Name), expected)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return deleted, nil
}

// update changes the calendars of a namespace, and has the timers that name them re-armed.
func (s *Service) update(ctx context.Context, namespace string, change func(*logv1.Tenancy) error) error {
	if err := s.deps.Metadata.UpdateRecords(ctx, namespace, change); err != nil {
		return err
	}
	s.deps.Rearm(ctx)
	return nil
}

func publicCalendar(stored *logv1.Calendar) *carillonv1.Calendar {
	return &carillonv1.Calendar{Name: stored.Name, Days: recur.Days(stored.Days).Texts()}
}
