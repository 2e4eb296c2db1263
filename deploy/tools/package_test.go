package tools

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// dpkg installs into a root of its own. The unit's line runs with the package's node.env, on other ports, and a timer rings.
// The keys are as carillon cert has left them, which the unit's user could not read.
func TestTheDebRingsATimer(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	run(t, "mkdir", "-p", root+"/var/lib/dpkg", root+"/etc")
	dpkg := []string{"dpkg", "--root", root, "--log", os.DevNull, "--force-not-root", "--force-script-chrootless"}
	run(t, append(dpkg, "--install", artifact(t, ".deb"))...)
	contains(t, run(t, "zcat", root+"/usr/share/man/man1/carillon-schedule.1.gz"), "--queue")
	contains(t, run(t, "bash", "-c", `. "$0" && complete -p carillon`, root+"/usr/share/bash-completion/completions/carillon"), "-F")

	relocate := strings.NewReplacer("\\\n", "", "=/", "="+root+"/", " /", " "+root+"/", "}:74", "}:178")
	unit := relocate.Replace(run(t, "cat", root+"/usr/lib/systemd/system/carillon.service"))
	setting := func(key string) string {
		return regexp.MustCompile("(?m)^" + key + "=(.*)").FindStringSubmatch(unit)[1]
	}
	carillon, certs := root+"/usr/bin/carillon", root+"/etc/carillon/certs"
	run(t, carillon, "cert", certs, "--nodes", "n1")
	script := ". " + setting("EnvironmentFile") + "; CARILLON_JOIN=127.0.0.1:17802; CARILLON_TLS=" + certs + "/n1; " +
		"exec " + setting("ExecStart")
	server := exec.CommandContext(t.Context(), "sh", "-ac", script)
	server.Stderr = t.Output()
	if os.Getuid() == 0 {
		server.SysProcAttr = &syscall.SysProcAttr{Credential: dynamicUser(t, root)}
		server.Env = []string{} // as under systemd
	}
	sure(0, server.Start())
	await(t, "https://127.0.0.1:17880/readyz")
	connect := []string{"--addr", "127.0.0.1:17800", "--tls", certs}
	run(t, append([]string{carillon, "schedule", "tea", "--in", "100ms", "--queue", "kitchen"}, connect...)...)
	contains(t, run(t, append([]string{carillon, "work", "kitchen", "--count", "1"}, connect...)...), `"id":"tea"`)
	contains(t, run(t, "stat", "-c", "%a", certs+"/ca.key"), "600")
	sure(0, server.Process.Signal(os.Interrupt))
	sure(0, server.Wait())

	run(t, append(dpkg, "--remove", "carillon")...)
	run(t, "test", "!", "-e", carillon, "-a", "-e", root+"/var/lib/carillon/node.json", "-a", "-e", root+"/etc/carillon/node.env")
}

// node.env holds the keys of the backup bucket, and every user of the machine could read it.
func TestTheDebHidesNodeEnv(t *testing.T) {
	t.Parallel()
	root, deb := t.TempDir(), artifact(t, ".deb")
	run(t, "mkdir", "-p", root+"/var/lib/dpkg", root+"/etc")
	listed := run(t, "sh", "-c", `dpkg --contents "$0" | grep node.env`, deb)
	contains(t, listed, "-rw------- root/root")

	install := []string{"dpkg", "--root", root, "--log", os.DevNull, "--force-not-root", "--force-script-chrootless", "-i", deb}
	run(t, install...)
	env := root + "/etc/carillon/node.env"
	run(t, "sh", "-c", `echo AWS_SECRET_ACCESS_KEY=secret >>"$0" && cp "$0" "$0.dpkg-old" && chmod 644 "$0"*`, env)
	run(t, install...)
	contains(t, run(t, "stat", "-c", "%a", env, env+".dpkg-old"), "600\n600")
	contains(t, run(t, "cat", env), "=secret")
}

// dynamicUser does what systemd does before it starts the unit, and returns a user such as it would make up.
func dynamicUser(t *testing.T, root string) *syscall.Credential {
	t.Helper()
	const id = 61999
	dropIn := run(t, "cat", root+"/usr/lib/systemd/system/carillon.service.d/secrets.conf")
	name := regexp.MustCompile(`(?m)^SupplementaryGroups=(.*)`).FindStringSubmatch(dropIn)[1]
	group := regexp.MustCompile(`(?m)^` + name + `:x:(\d+):`).FindStringSubmatch(run(t, "cat", root+"/etc/group"))[1]
	prepare := regexp.MustCompile(`(?m)^ExecStartPre=-\+(.*)`).FindStringSubmatch(dropIn)[1]
	run(t, strings.Fields(strings.NewReplacer(" /", " "+root+"/", name, group).Replace(" "+prepare))...)
	run(t, "install", "-d", "-o", strconv.Itoa(id), root+"/var/lib/carillon")
	run(t, "chmod", "a+rx", root, filepath.Dir(root))
	return &syscall.Credential{Uid: id, Gid: id, Groups: []uint32{uint32(sure(strconv.Atoi(group)))}}
}
