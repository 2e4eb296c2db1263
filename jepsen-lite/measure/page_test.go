package measure

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// sampleReport has every kind of cell. The figure 21,000 is of a run that went wrong.
func sampleReport() *report {
	rate := func(value float64) []Row {
		return withCost(Row{Target: "T5", What: "64 callers", Aim: "3x B", Values: []float64{value}}, cost{1, 2})
	}
	return &report{Machine: "2 CPUs", Version: "carillon 1", Settings: "-duration 3s", Systems: []*series{
		{Name: carillonName, Title: "Carillon", Results: []*result{
			{Setup: plain, Step: "T20a", Failures: []string{"no start"}},
			{Setup: plain, Step: "T5", Valid: true, Rows: rate(1234.4), Failures: []string{"1 never"}},
			{Setup: plain, Step: "T4a", Valid: true, Rows: []Row{{Target: "T4", What: "1 caller", Values: []float64{0.126, 12.34}}}},
		}},
		{Name: "b", Title: "B 2.0, R3", Results: []*result{
			{Setup: plain, Step: "T5", Rows: rate(21_000), Failures: []string{"late", "later"}},
			{Setup: slowDisk, Step: "T5", Valid: true, Rows: rate(500), Later: "carillon 2", Notes: []string{"T5: a note."}},
		}},
	}}
}

func TestMarkdown(t *testing.T) {
	t.Parallel()
	want := "Measured with carillon 1 and `-duration 3s`: 2 CPUs." + `

### Throughput

| ID | Measurement | Aim | Carillon | B |
|---|---|---|---:|---:|
| T4a | 1 caller |  | 0.13 / 12.3 |  |
| T5 | 64 callers | 3x B | 1,234 \* | failed |

- \* Carillon, T5 was repeated after it failed: 1 never.
- B, T5 failed: late. Then: later.

### Webhooks to one host

| ID | Measurement | Aim | Carillon |
|---|---|---|---:|
| T20a |  |  | failed |

- Carillon, T20a failed: no start.

### A disk that takes 2 ms for a flush

| ID | Measurement | Aim | B |
|---|---|---|---:|
| T5 | 64 callers | 3x B | 500 † |

- † From a later run, with carillon 2.
- B, T5: a note.
`
	if got := sampleReport().markdown(); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

// A step without a table would be measured and never shown, and so would its failure.
func TestEachStepHasATable(t *testing.T) {
	t.Parallel()
	for _, stage := range plan {
		for _, step := range stage.steps {
			for _, target := range []string{step.target(), step.also} {
				shows := func(s section) bool { return s.setup == stage.setup && slices.Contains(s.targets, target) }
				if target != "" && !slices.ContainsFunc(sections, shows) {
					t.Errorf("no section shows %s in the setup %s", target, stage.setup)
				}
			}
		}
	}
}

func TestWritePage(t *testing.T) {
	t.Parallel()
	page, r := filepath.Join(t.TempDir(), "speed.markdown"), sampleReport()
	if err := os.WriteFile(page, []byte("before\n"+pageBegin+"old\n"+pageEnd+"after\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := r.writePage(page); err != nil {
			t.Fatal(err)
		}
	}
	want := "before\n" + pageBegin + "\n![" + r.altText() + "](speed.svg)\n\n" + r.markdown() + "\n" + pageEnd + "after\n"
	if got, err := os.ReadFile(page); string(got) != want {
		t.Errorf("got\n%s\n%v, want\n%s", got, err, want)
	}

	svg, err := os.ReadFile(strings.TrimSuffix(page, ".markdown") + ".svg")
	if err != nil {
		t.Fatal(err)
	}
	var chart struct {
		Description string   `xml:"desc"`
		Texts       []string `xml:"text"`
	}
	if err := xml.Unmarshal(svg, &chart); err != nil {
		t.Fatal(err)
	}
	if got, want := chart.Texts[2:6], []string{"Carillon", "1,234 *", "B", "failed"}; !slices.Equal(got, want) {
		t.Errorf("the first panel has %q, want %q", got, want)
	}
	if want := "64 callers, per second: Carillon 1,234 when repeated; B failed."; !strings.Contains(chart.Description, want) {
		t.Errorf("the description is %q, want %q in it", chart.Description, want)
	}

	if err := os.WriteFile(page, []byte(pageBegin+"written by hand\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := r.writePage(page); err == nil {
		t.Error("a page without the last marker was overwritten")
	}
}
