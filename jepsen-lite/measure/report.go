package measure

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
)

// report is what a run came to. It is the content of the JSON file, from which the tables and the chart are made.
type report struct {
	Machine  string    `json:"machine"`
	Version  string    `json:"version"`  // of Carillon
	Settings string    `json:"settings"` // the flags that shape the figures
	Systems  []*series `json:"systems"`
	Notes    []string  `json:"notes,omitempty"`
}

// series is the results of one system.
type series struct {
	Name      string    `json:"name"`
	Title     string    `json:"title"`
	FailsOver bool      `json:"fails_over"`
	Results   []*result `json:"results"`
}

// result is what a step came to on one system.
type result struct {
	Setup setup  `json:"setup"`
	Step  string `json:"step"`
	// Valid is true if the last attempt went well. Otherwise the rows, if there are any, only help to find out why.
	Valid bool     `json:"valid"`
	Rows  []Row    `json:"rows,omitempty"`
	Notes []string `json:"notes,omitempty"`
	// Failures say what went wrong in each attempt that did. A later attempt never removes one.
	Failures []string `json:"failures,omitempty"`
	// Later is Carillon's version in the run that added this result with -update.
	Later string `json:"later,omitempty"`
}

func readReport(file string) (*report, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	r := &report{}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	if r.Settings == "" {
		return nil, fmt.Errorf("read %s: expected the results of bench-compare or bench-cluster", file)
	}
	return r, nil
}

// seriesOf returns the results of a system, which are none at first.
func (r *report) seriesOf(name string) *series {
	for _, s := range r.Systems {
		if s.Name == name {
			return s
		}
	}
	s := &series{Name: name, Title: name}
	r.Systems = append(r.Systems, s)
	return s
}

func (r *report) note(text string) {
	if !slices.Contains(r.Notes, text) {
		r.Notes = append(r.Notes, text)
	}
}

// find returns nil for a step that has not run.
func (s *series) find(setup setup, id string) *result {
	for _, r := range s.Results {
		if r.Setup == setup && r.Step == id {
			return r
		}
	}
	return nil
}

// put records an attempt in place of the one before.
func (s *series) put(attempt *result) {
	before := s.find(attempt.Setup, attempt.Step)
	if before == nil {
		s.Results = append(s.Results, attempt)
		return
	}
	attempt.Failures = slices.Concat(before.Failures, attempt.Failures)
	*before = *attempt
}
