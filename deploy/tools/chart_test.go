package tools

import (
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"

	"helm.sh/helm/v3/pkg/chart/loader"
	"helm.sh/helm/v3/pkg/chartutil"
	"helm.sh/helm/v3/pkg/engine"
	"helm.sh/helm/v3/pkg/lint"
	"helm.sh/helm/v3/pkg/lint/support"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

const locked = `
tls: {secret: certs, gossipSecret: keys}
auth: {secret: admin}
podMonitor: {enabled: true, tokenSecret: reader, labels: {release: prometheus}}
options: {shards: 4, snapshot-entries: 1000000, audit-timers: true, webhook-allow: [a.example, b.example]}
`

// release is what the chart renders, in the types of Kubernetes itself: a field that those lack is an error.
type release struct {
	set                      apps.StatefulSet
	service, headless, ready core.Service
	bootstrap, jwt           core.ConfigMap
	budget                   policy.PodDisruptionBudget
	monitor                  map[string]any
}

func render(t *testing.T, text string) (r release) {
	t.Helper()
	chart := sure(loader.Load("../helm"))
	values := func() chartutil.Values { return sure(chartutil.ReadValues([]byte(text))) } // Helm changes what it is given
	for _, m := range lint.All("../helm", values(), "shop", true).Messages {
		if m.Severity >= support.WarningSev {
			t.Errorf("helm lint: %v", m)
		}
	}
	options := chartutil.ReleaseOptions{Name: "carillon", Namespace: "shop"}
	files := sure(engine.Render(chart, sure(chartutil.ToRenderValues(chart, values(), options, nil))))
	templates := map[string][]any{
		"statefulset": {&r.set},
		"services":    {&r.service, &r.headless, &r.ready},
		"configmaps":  {&r.bootstrap, &r.jwt},
		"disruption":  {&r.budget},
		"podmonitor":  {&r.monitor},
	}
	for name, objects := range templates {
		decode(t, files["carillon/templates/"+name+".yaml"], objects...)
	}
	return r
}

func decode(t *testing.T, documents string, objects ...any) {
	t.Helper()
	for i, document := range strings.Split(documents, "\n---\n") {
		if err := yaml.UnmarshalStrict([]byte(document), objects[i]); err != nil {
			t.Fatalf("%v in\n%s", err, document)
		}
	}
}

func TestChart(t *testing.T) {
	for values, scheme := range map[string]core.URIScheme{"": "HTTP", locked: "HTTPS"} {
		r := render(t, values)
		pod, c := r.set.Spec.Template, r.set.Spec.Template.Spec.Containers[0]
		for what, pair := range map[string][2]any{
			"the service's pods":          {r.service.Spec.Selector, pod.Labels},
			"the headless service's pods": {r.headless.Spec.Selector, pod.Labels},
			"the ready pods":              {r.ready.Spec.Selector, pod.Labels},
			"only while they are ready":   {r.ready.Spec.PublishNotReadyAddresses, false},
			"the budget's pods":           {r.budget.Spec.Selector.MatchLabels, pod.Labels},
			"the pods' domain":            {r.set.Spec.ServiceName, r.headless.Name},
			"names before ready":          {r.headless.Spec.PublishNotReadyAddresses, true},
			"liveness":                    {c.LivenessProbe.HTTPGet.Scheme, scheme},
			"readiness":                   {c.ReadinessProbe.HTTPGet.Scheme, scheme},
			"scraped with a token":        {strings.Contains(fmt.Sprint(r.monitor), "name:reader"), values == locked},
		} {
			if fmt.Sprint(pair[0]) != fmt.Sprint(pair[1]) {
				t.Errorf("%s, %s: got %v, want %v", scheme, what, pair[0], pair[1])
			}
		}
	}
}

// variables returns the environment of a pod with these fields, such as metadata.name, as the kubelet would make it.
func (r release) variables(fields map[string]string) map[string]string {
	all, c := map[string]string{}, r.set.Spec.Template.Spec.Containers[0]
	for _, source := range c.EnvFrom {
		if source.ConfigMapRef != nil && source.ConfigMapRef.Name == r.bootstrap.Name {
			maps.Copy(all, r.bootstrap.Data)
		}
	}
	for _, e := range c.Env {
		all[e.Name] = e.Value
		if e.ValueFrom != nil {
			all[e.Name] = fields[e.ValueFrom.FieldRef.FieldPath]
		}
	}
	return all
}

// The number of replicas stood in the pods' arguments, so adding a node restarted all the others.
func TestReplicasAndRulesRestartNoPod(t *testing.T) {
	const values = "replicas: %d\nauth: {secret: admin, jwt: {issuer: i, audience: a, rules: [{when: {sub: %s}}]}}"
	before, after := render(t, fmt.Sprintf(values, 3, "a")), render(t, fmt.Sprintf(values, 6, "b"))
	if !reflect.DeepEqual(before.set.Spec.Template, after.set.Spec.Template) {
		t.Error("the pod template has changed")
	}
	contains(t, after.variables(nil)["CARILLON_SERVER_JOIN"], ",carillon-5.carillon-nodes.shop.svc.cluster.local")
	contains(t, after.variables(nil)["CARILLON_SERVER_BOOTSTRAP_EXPECT"], "6")
	contains(t, after.jwt.Data["rules.yaml"], `[{"when":{"sub":"b"}}]`)
}

func TestAPodAlwaysHasAMemoryLimit(t *testing.T) {
	for resources, want := range map[string]string{
		"{}":                        "2Gi",
		"null":                      "2Gi",
		"{requests: {memory: 6Gi}}": "6Gi",
		"{limits: {memory: 1Gi}}":   "1Gi",
		"{requests: {memory: 1Gi}, limits: {memory: 3Gi, cpu: 4}}": "3Gi",
	} {
		got := render(t, "resources: "+resources).set.Spec.Template.Spec.Containers[0].Resources
		if got.Limits.Memory().String() != want || got.Requests.Memory().Cmp(*got.Limits.Memory()) > 0 {
			t.Errorf("%s: got %v", resources, got)
		}
	}
}

func TestValuesReachThePod(t *testing.T) {
	r := render(t, `
zones: {required: true}
holdFeatureLevel: 3
backup: {to: "s3://b/p?region=r", every: 30m, keep: 48, tokens: true, encryptTo: [age1a, age1b], secret: s3}
auth: {secret: admin, jwt: {issuer: "https://idp.test", audience: carillon, rules: [{when: {sub: a}}]}}
podSecurityContext: {runAsUser: null, fsGroup: null}
securityContext: {runAsGroup: 7}
serviceAccountName: backups
podLabels: {team: shop}
envFrom: [{secretRef: {name: more}}]
extraVolumes: [{name: hooks, secret: {secretName: hooks}}]
extraVolumeMounts: [{name: hooks, mountPath: /hooks}]
`)
	pod, c := r.set.Spec.Template.Spec, r.set.Spec.Template.Spec.Containers[0]
	variables := r.variables(map[string]string{"metadata.labels['topology.kubernetes.io/zone']": "west"})
	help := run(t, binary, "server", "--help")
	for option, want := range map[string]string{
		"failure-domain":       "west",
		"hold-feature-level":   "3",
		"backup-to":            "s3://b/p?region=r",
		"backup-every":         "30m",
		"backup-keep":          "48",
		"backup-tokens":        "true",
		"backup-allow-partial": "",
		"backup-encrypt-to":    "age1a,age1b",
		"jwt-issuer":           "https://idp.test",
		"jwt-audience":         "carillon",
		"jwt-rules":            c.VolumeMounts[2].MountPath + "/rules.yaml",
	} {
		contains(t, help, "--"+option+" ")
		if got := variables["CARILLON_SERVER_"+strings.ToUpper(strings.ReplaceAll(option, "-", "_"))]; got != want {
			t.Errorf("--%s: got %q, want %q", option, got, want)
		}
	}
	spread := pod.TopologySpreadConstraints[0]
	for what, pair := range map[string][2]any{
		"the spread":           {spread.TopologyKey + " " + string(spread.WhenUnsatisfiable), "topology.kubernetes.io/zone DoNotSchedule"},
		"the pods that spread": {spread.LabelSelector.MatchLabels, r.set.Spec.Selector.MatchLabels},
		"the platform's user":  {pod.SecurityContext.RunAsUser == nil && *pod.SecurityContext.RunAsNonRoot, true},
		"the container":        {*c.SecurityContext.RunAsGroup == 7 && *c.SecurityContext.ReadOnlyRootFilesystem, true},
		"the service account":  {pod.ServiceAccountName, "backups"},
		"the label":            {r.set.Spec.Template.Labels["team"], "shop"},
		"the secrets":          {c.EnvFrom[1].SecretRef.Name + " " + c.EnvFrom[2].SecretRef.Name, "s3 more"},
		"the rules":            {pod.Volumes[1].ConfigMap.Name, r.jwt.Name},
		"the extra volume":     {pod.Volumes[2].Name + " " + c.VolumeMounts[3].MountPath, "hooks /hooks"},
	} {
		if fmt.Sprint(pair[0]) != fmt.Sprint(pair[1]) {
			t.Errorf("%s: got %v, want %v", what, pair[0], pair[1])
		}
	}
	if plain := render(t, `zones: {label: ""}`).set.Spec.Template; strings.Contains(plain.String(), "zone") {
		t.Errorf("without zones, the pod is %v", plain)
	}
}
