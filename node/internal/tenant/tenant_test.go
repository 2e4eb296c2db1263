package tenant

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/carillon-timers/carillon/node/internal/metadata"
	"github.com/carillon-timers/carillon/node/internal/metadata/metadatatest"
	"github.com/carillon-timers/carillon/node/internal/peerrpc/peerrpctest"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
	"github.com/carillon-timers/carillon/raftfsm"
	"github.com/carillon-timers/carillon/shard"
	"github.com/carillon-timers/carillon/transport"
	"github.com/carillon-timers/carillon/transport/apierr"
	"github.com/carillon-timers/carillon/transport/auth"
)

var quiet = slog.New(slog.DiscardHandler)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newAdmin(t *testing.T) (*Admin, *metadata.Store) {
	store := metadatatest.Start(t, new(peerrpctest.Network).Node("n1"), metadatatest.State(1, "n1"))
	return NewAdmin(AdminConfig{KeepLastAdmin: true}, AdminDeps{
		Metadata: store,
		Usage:    func(context.Context, string) map[string]*logv1.NamespaceUsage { return nil },
		Now:      time.Now,
	}), store
}

func TestFirstTokenIsMadeOnceAndTheLastAdminStays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		admin, store := newAdmin(t)
		ctx := t.Context()
		var secrets []string
		start := func() *Authenticator {
			a := NewAuthenticator(AuthConfig{Required: true}, AuthDeps{
				Metadata:   store,
				FirstToken: func(secret string) { secrets = append(secrets, secret) },
				Now:        time.Now,
			})
			if _, err := a.Authenticate("any"); !errors.Is(err, shard.ErrUnavailable) {
				t.Errorf("before the tokens are loaded: got %v, want unavailable", err)
			}
			_ = a.Run(ctx) // without a provider it returns when the tokens are loaded
			return a
		}
		first := start()
		if grant := must(first.Authenticate(secrets[0])); grant.Has(auth.Admin) != nil {
			t.Errorf("the first token has the roles %v", grant.Roles)
		}

		revoke := &carillonv1.RevokeTokenRequest{Name: firstTokenName}
		if _, err := admin.RevokeToken(ctx, revoke); !apierr.IsInvalid(err) {
			t.Errorf("revoke the last admin: got %v, want a refusal", err)
		}
		second := &carillonv1.Token{Name: "second", Roles: []string{auth.Admin}, Namespaces: []string{auth.All}}
		must(admin.CreateToken(ctx, &carillonv1.CreateTokenRequest{Token: second}))
		must(admin.RevokeToken(ctx, revoke))

		restarted := start()
		if _, err := restarted.Authenticate(secrets[0]); err == nil || len(secrets) != 1 {
			t.Errorf("after a restart: %d first tokens, and the revoked one gives %v", len(secrets), err)
		}
	})
}

func TestUpdateChangesOnlyTheSettingsThatAreSet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		type settings = carillonv1.NamespaceSettings
		admin, _ := newAdmin(t)
		request := func(s *settings) *carillonv1.NamespaceRequest {
			return &carillonv1.NamespaceRequest{Name: "shop", Settings: s}
		}
		minute := durationpb.New(time.Minute)
		must(admin.CreateNamespace(t.Context(), request(&settings{MaxTimers: new(int64(5)), InitialBackoff: minute})))
		for _, bad := range []*settings{
			{MaxTimers: new(int64(9)), MaxBytes: new(int64(-1))},
			{Lease: durationpb.New(time.Microsecond)},
			{RetentionCount: new(int64(1))},
			{MaxBackoff: durationpb.New(time.Second)},
		} {
			if _, err := admin.UpdateNamespace(t.Context(), request(bad)); !apierr.IsInvalid(err) {
				t.Errorf("%v: got %v, want a refusal", bad, err)
			}
		}
		got := must(admin.UpdateNamespace(t.Context(), request(&settings{InitialBackoff: durationpb.New(0), Lease: minute})))
		if want := (&settings{MaxTimers: new(int64(5)), Lease: minute}); !proto.Equal(got.Settings, want) {
			t.Errorf("got %v, want %v", got.Settings, want)
		}
	})
}

// fakeShard is a cluster of one shard. It gets a late timer just after it is first found empty.
type fakeShard struct {
	ids         []string
	deadLetters int64
	lateTimer   string
	// beginnings counts the reads of timers that began at the first ID.
	beginnings int
}

func (s *fakeShard) Shards() int { return 1 }

func (s *fakeShard) ListShard(_ context.Context, _ int, query raftfsm.ListQuery) (raftfsm.ListPage, error) {
	if query.After == "" && len(s.ids) > 0 {
		s.beginnings++
	}
	page := raftfsm.ListPage{More: len(s.ids) > query.Limit}
	for _, id := range s.ids[:min(len(s.ids), query.Limit)] {
		page.Last = id
		page.Timers = append(page.Timers, raftfsm.Status{Record: &raftfsm.Record{ID: id}})
	}
	if len(s.ids) == 0 && s.deadLetters == 0 && s.lateTimer != "" {
		s.ids = []string{s.lateTimer}
		s.lateTimer = ""
	}
	return page, nil
}

func (s *fakeShard) Apply(_ context.Context, commands []*raftfsm.Command) []transport.Outcome {
	for _, command := range commands {
		s.ids = slices.DeleteFunc(s.ids, func(id string) bool { return id == command.GetCancel().Id })
	}
	return make([]transport.Outcome, len(commands))
}

func (s *fakeShard) ApplyShard(_ context.Context, _ int, command *raftfsm.Command) transport.Outcome {
	var outcome transport.Outcome
	if purge := command.GetPurge(); !purge.Receipts {
		outcome.Count = min(s.deadLetters, int64(purge.Limit))
		s.deadLetters -= outcome.Count
	}
	return outcome
}

func TestDeletionEndsOnlyWhenNothingIsLeft(t *testing.T) {
	t.Parallel()
	for name, left := range map[string]*fakeShard{
		"many dead letters": {deadLetters: 20 * deletePiece},
		"a late timer":      {lateTimer: "late"},
		"many timers":       {ids: manyIDs(3*deletePiece + 1)},
	} {
		synctest.Test(t, func(t *testing.T) {
			admin, store := newAdmin(t)
			must(admin.DeleteNamespace(t.Context(), &carillonv1.DeleteNamespaceRequest{Name: "shop"}))
			deleter := NewDeleter(DeleterDeps{Metadata: store, Router: left, Logger: quiet})
			ctx, stop := context.WithTimeout(t.Context(), 10*passEvery)
			defer stop()
			_ = deleter.Run(ctx)
			if ns := store.State().Tenancy.Namespaces["shop"]; ns != nil || len(left.ids) > 0 || left.deadLetters > 0 {
				t.Errorf("%s: left are the namespace %v, %d timers and %d dead letters", name, ns, len(left.ids), left.deadLetters)
			}
			if left.beginnings > 1 {
				t.Errorf("%s: %d reads began at the first ID, and so passed the far timers that were cancelled", name, left.beginnings)
			}
		})
	}
}

func manyIDs(count int) []string {
	ids := make([]string, count)
	for i := range ids {
		ids[i] = fmt.Sprint(i)
	}
	return ids
}
