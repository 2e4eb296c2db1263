package alerts

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/carillon-timers/carillon/jepsen-lite/local"
)

// prometheus is one server.
type prometheus struct {
	local.Process
	addr string
}

// monitoring is a pair of servers with the same configuration. They find their targets in the files of one directory.
type monitoring struct {
	servers    []*prometheus
	targetsDir string
}

const prometheusConfig = `
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: carillon
    scrape_interval: %[1]s
    honor_labels: true
    file_sd_configs: [{files: [targets/*.json], refresh_interval: 5s}]
`

func startMonitoring(t *testing.T) *monitoring {
	dir := t.TempDir()
	m := &monitoring{targetsDir: filepath.Join(dir, "targets")}
	rules, interval := readRules(t), "15s"
	if !*realTime {
		rules, interval = shortenRules(rules), shortInterval
	}
	program, err := filepath.Abs(*prometheusBinary)
	err = errors.Join(err,
		os.Mkdir(m.targetsDir, 0o700),
		os.WriteFile(filepath.Join(dir, "alerts.yaml"), []byte(rules), 0o600),
		os.WriteFile(filepath.Join(dir, "prometheus.yaml"), fmt.Appendf(nil, prometheusConfig, interval), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"first", "second"} {
		p := &prometheus{addr: freeAddr(t)}
		p.Name, p.Path, p.Log = name, program, filepath.Join(dir, name+".log")
		p.Args = []string{"--config.file=prometheus.yaml", "--storage.tsdb.path=" + name, "--web.listen-address=" + p.addr}
		if err := p.Start(); err != nil {
			t.Fatalf("%v; .ci/tools unpacks Prometheus", err)
		}
		t.Cleanup(p.Kill)
		m.servers = append(m.servers, p)
	}
	return m
}

func freeAddr(t *testing.T) string {
	ports, err := local.FreePorts(1)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("127.0.0.1:", ports[0])
}

// setTargets tells service discovery which addresses a job has.
func (m *monitoring) setTargets(job string, addrs []string) error {
	group := map[string]any{"targets": append([]string{}, addrs...), "labels": map[string]string{"job": job}}
	text, err := json.Marshal([]any{group})
	path := filepath.Join(m.targetsDir, url.PathEscape(job))
	return errors.Join(err, os.WriteFile(path+".new", text, 0o600), os.Rename(path+".new", path+".json"))
}

// query returns the labels of the series that an expression has now.
func (p *prometheus) query(expr string) ([]map[string]string, error) {
	response, err := http.PostForm("http://"+p.addr+"/api/v1/query", url.Values{"query": {expr}})
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var answer struct {
		Error string
		Data  struct {
			Result []struct{ Metric map[string]string }
		}
	}
	if err := json.NewDecoder(response.Body).Decode(&answer); err != nil || answer.Error != "" {
		return nil, fmt.Errorf("%s: %s: %s %v", expr, response.Status, answer.Error, err)
	}
	var series []map[string]string
	for _, result := range answer.Data.Result {
		series = append(series, result.Metric)
	}
	return series, nil
}

// active lists the alerts of a job that fire or are pending.
func (p *prometheus) active(job string) ([]string, error) {
	return p.alertNames(fmt.Sprintf(`ALERTS{job=%q}`, job))
}

// fired lists the alerts of a job that have fired since some time.
func (p *prometheus) fired(job string, since time.Time) ([]string, error) {
	millis := time.Since(since).Milliseconds() + 1
	return p.alertNames(fmt.Sprintf(`last_over_time(ALERTS{job=%q, alertstate="firing"}[%dms])`, job, millis))
}

// alertNames returns the names of the alerts that an expression selects, without their prefix.
func (p *prometheus) alertNames(expr string) ([]string, error) {
	series, err := p.query(expr)
	var names []string
	for _, labels := range series {
		names = append(names, strings.TrimPrefix(labels["alertname"], "Carillon"))
	}
	slices.Sort(names)
	return slices.Compact(names), err
}

// checkRules fails if a rule could not be evaluated, or a summary could not be expanded. Prometheus only logs these.
func (p *prometheus) checkRules(t *testing.T) {
	log, err := os.ReadFile(p.Log)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(log)) {
		if strings.Contains(line, "Evaluating rule failed") || strings.Contains(line, "Expanding alert template failed") {
			t.Fatal(line)
		}
	}
}
