package client_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/carillon-timers/carillon/client"
)

// With ExtendFor a handler outlives its lease of 2 s, but not the bound and one more lease.
func TestExtendForKeepsALeaseUpToItsBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, "n1")
		lasted := make(chan time.Duration, 10)
		j := work(t, c, func(ctx context.Context, d client.Delivery) error {
			begin := time.Now()
			<-ctx.Done()
			lasted <- time.Since(begin)
			return nil
		}, client.WorkOptions{ExtendFor: 10 * time.Second})
		c.nodes["n1"].work.push(2*time.Second, "a")
		if got := <-lasted; got < 10*time.Second || got > 12*time.Second {
			t.Errorf("the handler's context lasted %v, want 10 to 12 s", got)
		}
		j.end(t)
	})
}

// The signature is from the Go library of Standard Webhooks.
func TestVerifyWebhook(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		secret, other := "whsec_"+strings.Repeat("A", 32), "whsec_"+strings.Repeat("B", 32)
		header := http.Header{
			"Webhook-Id":        {"msg_1"},
			"Webhook-Timestamp": {"1893456000"},
			"Webhook-Signature": {"v1,AAAA v1,O/tHGqPYfUMZkq2jviMW6/Yoj8vXIbb+MrF+aU4143w="},
		}
		refused := func(why, body, secret string) {
			if _, err := client.VerifyWebhook(header, []byte(body), secret); !errors.Is(err, client.ErrWebhook) {
				t.Errorf("%s: got %v", why, err)
			}
		}
		refused("from the future", `{"n":1}`, secret)
		time.Sleep(time.Until(time.Unix(1893456000, 0)))
		if key, err := client.VerifyWebhook(header, []byte(`{"n":1}`), other, secret); key != "msg_1" || err != nil {
			t.Errorf("got %q, %v", key, err)
		}
		refused("changed", `{"n":2}`, secret)
		refused("another secret", `{"n":1}`, other)
		time.Sleep(6 * time.Minute)
		refused("old", `{"n":1}`, secret)
	})
}
