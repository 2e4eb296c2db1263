package client_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/carillon-timers/carillon/client"
	carillonv1 "github.com/carillon-timers/carillon/proto/carillon/v1"
)

// olderQueues and olderAdmin answer as a version does that skips the settings which it does not know.
type (
	olderQueues struct {
		carillonv1.UnimplementedQueuesServer
	}
	olderAdmin struct {
		carillonv1.UnimplementedAdminServer
	}
)

func (olderQueues) Set(_ context.Context, r *carillonv1.SetQueueRequest) (*carillonv1.Queue, error) {
	return &carillonv1.Queue{Name: r.Queue}, nil
}

func (olderAdmin) UpdateNamespace(_ context.Context, r *carillonv1.NamespaceRequest) (*carillonv1.Namespace, error) {
	return &carillonv1.Namespace{Name: r.Name}, nil
}

// An older node answered OK to a rate and to defaults that it had dropped.
func TestDroppedSettingsAreErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl := newCluster(t, 1, "n1").client(t)
		setRate := func(rate string) error {
			_, err := cl.SetQueue(t.Context(), "q", client.QueueSettings{Rate: &rate})
			return err
		}
		setDefaults := func(attempts int64, notify string) error {
			_, err := cl.UpdateNamespace(t.Context(), "shop", client.NamespaceSettings{MaxAttempts: &attempts, Notify: &notify})
			return err
		}
		for field, err := range map[string]error{
			"rate":         setRate("5/s"),
			"max_attempts": setDefaults(3, ""),
			"notify":       setDefaults(0, "ops"),
		} {
			if dropped, ok := errors.AsType[*client.NotSupportedError](err); !ok || dropped.Field != field {
				t.Errorf("%s: got %v", field, err)
			}
		}
		if err := errors.Join(setRate("0"), setRate(""), setDefaults(0, "none")); err != nil {
			t.Errorf("removing a setting: %v", err)
		}
	})
}
