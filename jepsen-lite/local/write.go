package local

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// ErrRefused says that a node has answered a write with 429, because a limit was reached.
var ErrRefused = errors.New("refused")

// Write is a timer without a payload.
type Write struct {
	Namespace, ID, Queue string
	After                time.Duration
}

// ScheduleOnce schedules a timer in a single HTTP request. The SDK would hide a refusal, because it tries again.
func (n *Node) ScheduleOnce(ctx context.Context, w Write) error {
	url := fmt.Sprintf("http://%s/v1/timers/%s?namespace=%s", n.HTTP, w.ID, w.Namespace)
	body := fmt.Sprintf(`{"in": "%dms", "queue": %q}`, w.After.Milliseconds(), w.Queue)
	request, err := http.NewRequestWithContext(ctx, http.MethodPut, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	switch {
	case response.StatusCode == http.StatusTooManyRequests:
		return fmt.Errorf("%w by %s: %s", ErrRefused, n.Name, answer)
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("schedule through %s: %s: %s", n.Name, response.Status, answer)
	}
	return err
}
