package workload

import "testing"

// Each rule about guarded changes goes red.
func TestJudgeChanges(t *testing.T) {
	t.Parallel()
	replace := func(number int, revision int64) Change {
		return Change{ID: "a", Kind: "replace", Number: number, Revision: revision}
	}
	guarded := func(kind string, number int, revision int64, named Change) Change {
		return Change{ID: "a", Kind: kind, Number: number, Revision: revision, Names: named.Number, Expected: named.Revision}
	}
	first, second := replace(1, 10), replace(2, 11)
	for name, c := range map[string]struct {
		changes []Change
		want    int
	}{
		"in order": {
			changes: []Change{
				second,
				first,
				guarded("move", 3, 14, second),
				guarded("cancel", 4, 15, Change{Number: 3, Revision: 14}),
			},
			want: 0,
		},
		"cancelled twice": {
			changes: []Change{
				first,
				guarded("cancel", 2, 12, first),
				guarded("cancel", 3, 12, Change{Number: 9, Revision: 9}),
			},
			want: 0,
		},
		"another timer's":                   {[]Change{first, {ID: "b", Kind: "replace", Number: 2, Revision: 10}}, 0},
		"one revision":                      {[]Change{first, replace(2, 10)}, 1},
		"one revision, and the first named": {[]Change{first, replace(2, 10), guarded("cancel", 3, 12, first)}, 2},
		"moved what had been replaced":      {[]Change{first, second, guarded("move", 3, 14, first)}, 1},
		"cancelled what had been replaced":  {[]Change{first, second, guarded("cancel", 3, 14, first)}, 1},
		"somebody's cancel is unknown":      {[]Change{first, second, guarded("cancel", 3, 14, first), guarded("cancel", 4, 0, second)}, 0},
	} {
		if got := judgeChanges(c.changes); len(got) != c.want {
			t.Errorf("%s: %d violations, want %d: %v", name, len(got), c.want, got)
		}
	}
}
