package timercmd

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/carillon-timers/carillon/cmd/carillon/internal/exit"
)

// The files of other schedulers cannot be applied: they say what to run, and not to which queue or webhook a run goes. So
// apply names what it was given, and shows the file's first schedule in its own form.

// foreignSchedule is the first schedule in the file of another scheduler.
type foreignSchedule struct {
	format         string
	id, cron, zone string
	webhook        string // empty if a queue is more likely
}

// foreignFileError explains a file that could not be read as schedules; nil if it is of no known scheduler.
func foreignFileError(name string, text []byte) error {
	s := cmp.Or(fromCrontab(text), fromManifests(text))
	if s.format == "" {
		return nil
	}
	fields := fmt.Sprintf("cron: %q", cmp.Or(s.cron, "0 2 * * *"))
	if s.zone != "" {
		fields += fmt.Sprintf(", zone: %q", s.zone)
	}
	if s.webhook != "" {
		fields += fmt.Sprintf(", webhook: %q", s.webhook)
	} else {
		fields += ", queue: QUEUE"
	}
	return exit.Usagef("%s is %s: expected YAML that gives each schedule an ID, a rule, and a queue or a webhook, "+
		"such as %q: {%s}", name, s.format, cmp.Or(s.id, "nightly"), fields)
}

var (
	crontabVariable = regexp.MustCompile(`^(\w+)\s*=\s*["']?(.*?)["']?$`)
	crontabEntry    = regexp.MustCompile(`^(@[a-z]+|[\d*][\d*,/-]*(?:\s+[\w*,/?#-]+){4})\s+\S`)
)

// fromCrontab recognizes a text whose first line, after comments and variables, is an entry of a crontab.
func fromCrontab(text []byte) foreignSchedule {
	var zone string
	for line := range bytes.Lines(text) {
		line = bytes.TrimSpace(line)
		variable, entry := crontabVariable.FindSubmatch(line), crontabEntry.FindSubmatch(line)
		switch {
		case len(line) == 0 || line[0] == '#':
		case entry != nil:
			cron := strings.Join(strings.Fields(string(entry[1])), " ")
			if cron == "@reboot" {
				cron = ""
			}
			return foreignSchedule{format: "a crontab", id: "ID", cron: cron, zone: zone}
		case variable == nil:
			return foreignSchedule{}
		case string(variable[1]) == "CRON_TZ":
			zone = string(variable[2])
		}
	}
	return foreignSchedule{}
}

// manifest has the fields by which the YAML or JSON of other schedulers is known.
type manifest struct {
	// Kubernetes
	APIVersion string `yaml:"apiVersion"`
	Kind       string
	Metadata   struct{ Name string }
	Spec       struct {
		Schedule string
		TimeZone string `yaml:"timeZone"`
	}
	Items []manifest
	// Vercel
	Crons []struct{ Path, Schedule string }
	// GitHub Actions
	On struct{ Schedule []struct{ Cron string } }
}

// fromManifests prefers a document that has a schedule, such as the CronJob behind its ConfigMap.
func fromManifests(text []byte) (found foreignSchedule) {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	for found.cron == "" {
		var document yaml.Node
		if decoder.Decode(&document) != nil {
			break
		}
		var m manifest
		_ = document.Decode(&m) // a field of another type stays empty, and the others are still read
		found = cmp.Or(m.schedule(), found)
	}
	return found
}

func (m manifest) schedule() foreignSchedule {
	for _, item := range m.Items {
		if s := item.schedule(); s.cron != "" {
			return s
		}
	}
	switch {
	case m.APIVersion != "" && m.Kind != "":
		return foreignSchedule{format: "a Kubernetes " + m.Kind, id: m.Metadata.Name, cron: m.Spec.Schedule, zone: m.Spec.TimeZone}
	case len(m.Crons) > 0 && m.Crons[0].Path != "":
		first := m.Crons[0]
		return foreignSchedule{
			format:  "a vercel.json",
			id:      path.Base(first.Path),
			cron:    first.Schedule,
			webhook: "https://HOST" + first.Path,
		}
	case len(m.On.Schedule) > 0:
		return foreignSchedule{format: "a workflow of GitHub Actions", id: "ID", cron: m.On.Schedule[0].Cron}
	}
	return foreignSchedule{}
}
