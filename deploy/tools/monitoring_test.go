package tools

import (
	"encoding/json"
	"os"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chart/loader"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	apps "k8s.io/api/apps/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
)

func TestAlerts(t *testing.T) {
	contains(t, run(t, "promtool", "check", "rules", "../monitoring/alerts.yaml"), "SUCCESS")
	contains(t, run(t, "promtool", "test", "rules", "../monitoring/alerts_test.yaml"), "SUCCESS")
}

func TestTheChartHasTheSameRules(t *testing.T) {
	chart := sure(loader.Load("../helm"))
	values := sure(chartutil.ReadValues([]byte("prometheusRule: {enabled: true, labels: {release: prometheus}}")))
	options := chartutil.ReleaseOptions{Name: "carillon", Namespace: "shop"}
	files := sure(engine.Render(chart, sure(chartutil.ToRenderValues(chart, values, options, nil))))
	var rule struct {
		meta.TypeMeta
		Metadata meta.ObjectMeta
		Spec     map[string]any
	}
	var want map[string]any
	decode(t, files["carillon/templates/prometheusrule.yaml"], &rule)
	decode(t, string(sure(os.ReadFile("../monitoring/alerts.yaml"))), &want)
	if rule.Kind != "PrometheusRule" || rule.Metadata.Labels["release"] != "prometheus" || !reflect.DeepEqual(rule.Spec, want) {
		t.Errorf("the chart renders %.2000v", rule)
	}
}

// promtool reads the queries of the dashboard and of KEDA as rules; all name only metrics that a node has.
func TestQueries(t *testing.T) {
	var dashboard struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	sure(0, json.Unmarshal(sure(os.ReadFile("../monitoring/dashboard.json")), &dashboard))
	keda := string(sure(os.ReadFile("../keda.yaml")))
	decode(t, keda, &apps.Deployment{}, &map[string]any{})
	queries := regexp.MustCompile(`query: (.*)`).FindStringSubmatch(keda)[1:]
	for _, panel := range dashboard.Panels {
		queries = append(queries, strings.ReplaceAll(panel.Targets[0].Expr, "$__rate_interval", "1m"))
	}
	rules, path := "groups:\n- name: all\n  rules:\n", t.TempDir()+"/rules.yaml"
	for _, query := range queries {
		rules += "  - {record: query, expr: '" + query + "'}\n"
	}
	sure(0, os.WriteFile(path, []byte(rules), 0o600))
	run(t, "promtool", "check", "rules", "--lint=none", path)

	known := strings.ReplaceAll(string(sure(os.ReadFile("../../docs/reference/metrics.md"))), "{", "`")
	for _, name := range regexp.MustCompile(`carillon_\w+`).FindAllString(rules+string(sure(os.ReadFile("../monitoring/alerts.yaml"))), -1) {
		contains(t, known, "`"+strings.TrimSuffix(strings.TrimSuffix(name, "_bucket"), "_count")+"`")
	}
}
