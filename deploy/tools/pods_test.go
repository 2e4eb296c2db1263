package tools

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	core "k8s.io/api/core/v1"
)

// kubelet has Docker run the image of make dist with the arguments, variables, mounts, names, probes and hook that the
// chart gives a pod. Each pod is in a zone of its own.
type kubelet struct {
	release
	t                       *testing.T
	container               core.Container
	image, secrets, network string
}

const pods = 3

func newKubelet(t *testing.T) *kubelet {
	if exec.Command("docker", "info").Run() != nil {
		t.Skip("no Docker engine runs")
	}
	k := &kubelet{release: render(t, locked), t: t, secrets: t.TempDir(), network: fmt.Sprint("carillon-chart-", os.Getpid())}
	k.container = k.set.Spec.Template.Spec.Containers[0]
	k.image = strings.TrimPrefix(run(t, "docker", "load", "-q", "-i", artifact(t, ".image.tgz")), "Loaded image: ")
	run(t, binary, "cert", k.secrets, "--nodes", "tls")
	run(t, "sh", "-c", `mkdir "$0/auth" && head -c 24 /dev/urandom | base64 >"$0/auth/token" && chmod -R a+rX "$0"`, k.secrets)
	run(t, "docker", "network", "create", "--internal", k.network)
	t.Cleanup(func() {
		run(t, "docker", "network", "rm", k.network)
		run(t, "docker", "rmi", k.image)
	})
	return k
}

// name is that of a pod's container.
func (k *kubelet) name(pod int) string { return fmt.Sprint(k.network, "-", pod) }

// start starts a pod with an empty volume.
func (k *kubelet) start(pod int) {
	const domain = ".shop.svc.cluster.local"
	name := fmt.Sprint(k.set.Name, "-", pod)
	line := []string{
		"docker", "run", "-d",
		"--name", k.name(pod),
		"--hostname", name,
		"--read-only", "--cap-drop=ALL",
		"--network", k.network,
		"--network-alias", name + "." + k.headless.Name + domain,
		"--network-alias", k.ready.Name + domain,
	}
	for _, m := range k.container.VolumeMounts[1:] { // the first is the image's own volume
		line = append(line, "-v", k.secrets+"/"+m.Name+":"+m.MountPath+":ro")
	}
	fields := map[string]string{"metadata.labels['topology.kubernetes.io/zone']": fmt.Sprint("zone-", pod)}
	for variable, value := range k.variables(fields) {
		line = append(line, "-e", variable+"="+value)
	}
	expand := strings.NewReplacer("$(POD_NAME)", name, "$(POD_IP)", "") // it finds its address by itself
	run(k.t, slices.Concat(line, []string{k.image}, strings.Fields(expand.Replace(strings.Join(k.container.Args, " "))))...)
	k.t.Cleanup(func() { _ = exec.Command("docker", "rm", "-fv", k.name(pod)).Run() }) // it may be gone
}

func (k *kubelet) awaitProbes() {
	for pod := range pods {
		ip := run(k.t, "docker", "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", k.name(pod))
		for _, p := range []*core.Probe{k.container.LivenessProbe, k.container.ReadinessProbe} {
			await(k.t, "https://"+ip+":7480"+p.HTTPGet.Path)
		}
	}
}

// beginPreStop runs a pod's hook until it says that it waits. end returns how the hook ends.
func (k *kubelet) beginPreStop(pod int) (waitsFor string, end func() error) {
	ctx, cancel := context.WithTimeout(k.t.Context(), 2*time.Minute)
	k.t.Cleanup(cancel)
	command := slices.Concat([]string{"exec", k.name(pod)}, k.container.Lifecycle.PreStop.Exec.Command)
	hook := exec.CommandContext(ctx, "docker", command...)
	output := bufio.NewScanner(sure(hook.StderrPipe()))
	sure(0, hook.Start())
	output.Scan()
	return output.Text(), func() error {
		for output.Scan() {
			k.t.Log(output.Text())
		}
		return hook.Wait()
	}
}

func TestPodsHealAndKeepTheirMajority(t *testing.T) {
	t.Parallel()
	k := newKubelet(t)
	for pod := range pods {
		k.start(pod)
	}
	k.awaitProbes()
	run(t, "docker", "exec", k.name(0), "/carillon", "schedule", "tea", "--in", "1s", "--queue", "kitchen")
	contains(t, run(t, "docker", "exec", k.name(0), "/carillon", "cluster", "members"), "zone-2")

	// An update deletes the highest pod although another is down. That took the majority away.
	run(t, "docker", "rm", "-fv", k.name(0))
	waitsFor, end := k.beginPreStop(2)
	contains(t, waitsFor, "waiting: the directory would have no majority without carillon-2")
	k.start(0)
	if err := end(); err != nil {
		t.Errorf("the hook ended with %v", err)
	}
	k.awaitProbes()

	for _, pod := range []int{2, 1} { // in the end no first volume is left
		run(t, "docker", "rm", "-fv", k.name(pod))
		k.start(pod)
		k.awaitProbes()
	}
	contains(t, run(t, "docker", "exec", k.name(0), "/carillon", "work", "kitchen", "--count", "1"), `"id":"tea"`)
}
