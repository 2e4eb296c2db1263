package timercmd

import (
	"strings"
	"testing"
)

// The files of other schedulers were refused with `schedule "": missing id`, or as bad YAML.
func TestApplyNamesTheFileThatItWasGiven(t *testing.T) {
	t.Parallel()
	const cronJob = `{apiVersion: batch/v1, kind: CronJob, metadata: {name: backup}, spec: {schedule: "0 3 * * *", timeZone: UTC}}`
	const backup = `"backup": {cron: "0 3 * * *", zone: "UTC", queue: QUEUE}`
	for _, c := range []struct{ text, given, example string }{
		{cronJob, "f is a Kubernetes CronJob", backup},
		{"apiVersion: v1\nkind: ConfigMap\n---\n" + cronJob, "f is a Kubernetes CronJob", backup},
		{"apiVersion: v1\nkind: List\nitems: [" + cronJob + "]", "f is a Kubernetes CronJob", backup},
		{"apiVersion: v1\nkind: Pod\n", "f is a Kubernetes Pod", `{cron: "0 2 * * *", queue: QUEUE}`},
		{"*/5 *  * * * /bin/poll\n", "f is a crontab", `{cron: "*/5 * * * *", queue: QUEUE}`},
		{"# m h\r\nMAILTO=\"\"\r\nCRON_TZ=Asia/Tokyo\r\n\r\n0 9 * * mon root job\r\n", "f is a crontab", `zone: "Asia/Tokyo"`},
		{"@daily backup", "f is a crontab", `{cron: "@daily", queue: QUEUE}`},
		{
			text:    `{"$schema": "x", "crons": [{"path": "/api/digest", "schedule": "0 5 * * *"}]}`,
			given:   "f is a vercel.json",
			example: `"digest": {cron: "0 5 * * *", webhook: "https://HOST/api/digest"}`,
		},
		{"name: ci\non:\n  schedule:\n  - cron: 0 4 * * *\n", "f is a workflow of GitHub Actions", `{cron: "0 4 * * *"`},
		{"name: a\nschedule: '@daily'\n", "missing id among the fields name, schedule", "{id: nightly, "},
		{"hello", `found "hello"`, "expected named fields"},
		// A mistake in a file of our own is still reported as that.
		{"kind:\n  cron: '@daily'\n  data: |\n    0 9 * * * job\n  queu: q\n", `schedule "kind"`, `unknown field "queu"`},
	} {
		_, err := scheduleFile{name: "f"}.read(t.Context(), []byte(c.text))
		if err == nil || !strings.Contains(err.Error(), c.given) || !strings.Contains(err.Error(), c.example) {
			t.Errorf("%s:\n got %v\nwant %s and %s", c.text, err, c.given, c.example)
		}
	}
}
