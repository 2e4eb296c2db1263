package measure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/carillon-timers/carillon/client"
)

const (
	// A read is repeated readRepeats times, but not once readTime has passed.
	readRepeats = 5
	readTime    = time.Second
	// pageRows is the size of a page in the web UI.
	pageRows = 50
)

// reads records the times of the calls that concern all timers. The cheap ones come first: a node may still be busy
// with a read that was given up.
func (c *farCluster) reads(ctx context.Context) (failed error) {
	for _, read := range []struct {
		what string
		call farStep
	}{
		{"forecast of the next hour", c.forecast(time.Minute, 60)},
		{"first page of a list by ID", c.firstPage(client.SortByID)},
		{"first page of a list by due time", c.firstPage(client.SortByDue)},
		{"count of all timers", c.checkCount},
		{"forecast of the next 30 days", c.forecast(time.Hour, 30*24)},
	} {
		took, err := timeRead(ctx, c.options.readLimit, read.call)
		switch {
		case errors.Is(err, errNotInTime):
			c.note("the %s took longer than %v.", read.what, c.options.readLimit)
		case err != nil:
			failed = errors.Join(failed, fmt.Errorf("%s: %w", read.what, err))
		default:
			c.record(read.what+", ms", "", took)
		}
	}
	return failed
}

// timeRead is the median time of a read in milliseconds. The error is errNotInTime if a call has reached the limit.
func timeRead(ctx context.Context, limit time.Duration, read farStep) (float64, error) {
	var took []time.Duration
	for end := time.Now().Add(readTime); len(took) < readRepeats && time.Now().Before(end); {
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, limit)
		err := read(limited)
		cancel()
		elapsed := time.Since(began)
		if err != nil && elapsed >= limit {
			return 0, errNotInTime
		}
		if err != nil {
			return 0, err
		}
		took = append(took, elapsed)
	}
	slices.Sort(took)
	return quantile(took, 0.5), nil
}

func (c *farCluster) firstPage(sort client.Sort) farStep {
	return func(ctx context.Context) error {
		page, err := c.client.ListPage(ctx, client.ListQuery{Limit: pageRows, Sort: sort})
		want := min(pageRows, int(c.progress.Filled))
		if err == nil && len(page.Timers) != want {
			return fmt.Errorf("the page has %d timers: expected %d", len(page.Timers), want)
		}
		return err
	}
}

// forecast asks for a forecast as the web UI does, and checks that it has all timers.
func (c *farCluster) forecast(step time.Duration, steps int) farStep {
	return func(ctx context.Context) error { return c.expectAll(c.forecastTotal(ctx, step, steps)) }
}

// forecastTotal counts the timers before, in and after the steps of a forecast.
func (c *farCluster) forecastTotal(ctx context.Context, step time.Duration, steps int) (total int64, err error) {
	forecast, err := c.client.Forecast(ctx, client.ForecastQuery{Namespace: "default", Step: step, Steps: steps})
	for _, series := range forecast.Series {
		total += series.Before + series.After
		for _, count := range series.Counts {
			total += count
		}
	}
	return total, err
}
