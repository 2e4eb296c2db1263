package pace

import "time"

const (
	// slice is how long Background works between two rests.
	slice = 250 * time.Microsecond
	// MinRest is the shortest sleep that Go keeps to in a process that is otherwise idle.
	MinRest = time.Millisecond
)

// Rule returns how long to rest after a step of work, or 0 if the slice goes on. It is given the time since the last
// rest, and the size of the step.
type Rule func(worked time.Duration, units int) time.Duration

// Background is the Rule that gives the work about a fifth of one core. Its steps should take about 100 µs.
func Background(worked time.Duration, _ int) time.Duration {
	if worked < slice {
		return 0
	}
	return MinRest
}

// Every returns a Rule that rests once for every so many units of work. The Rule counts, so it serves one Pacer.
func Every(units int, rest time.Duration) Rule {
	done := 0
	return func(_ time.Duration, step int) time.Duration {
		done += step
		rests := done / units
		done %= units
		return time.Duration(rests) * rest
	}
}

// Proportional returns a Rule that rests after each step, factor times as long as the step took, up to a limit.
func Proportional(factor int, limit time.Duration) Rule {
	return func(worked time.Duration, _ int) time.Duration { return min(time.Duration(factor)*worked, limit) }
}
