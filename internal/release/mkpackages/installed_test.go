//go:build debian

package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// machine is a second Debian on this machine, with a systemd of its own.
type machine struct {
	t      *testing.T
	shared string // a directory that is /mnt there
	init   string // process number of its systemd, as seen from here
}

// boot starts a machine that ends with the test.  It needs root.  The machine has a network of its
// own, or that of another one.
func boot(t *testing.T, network *machine) *machine {
	t.Helper()
	m := &machine{t: t, shared: t.TempDir()}
	notify, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(m.shared, "notify"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer notify.Close()
	group := newGroup(t)
	args := []string{"unshare", "--mount", "--pid", "--fork", "--kill-child", "--uts", "--ipc", "--cgroup"}
	if network == nil {
		args = append(args, "--net")
	} else {
		args = append([]string{"nsenter", "--target", network.init, "--net", "--"}, args...)
	}
	args = append(args, "sh", "internal/release/mkpackages/testdata/boot.sh", t.TempDir(), m.shared)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.SysProcAttr = &syscall.SysProcAttr{CgroupFD: int(group.Fd()), UseCgroupFD: true, Pdeathsig: syscall.SIGKILL}
	var console bytes.Buffer
	cmd.Stdout, cmd.Stderr = &console, &console
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait() // its error is that it was killed
	})
	if err := notify.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	for buffer := make([]byte, 4096); ; {
		n, err := notify.Read(buffer)
		if err != nil {
			t.Fatalf("systemd did not start: %v\n%s", err, &console)
		}
		if strings.Contains("\n"+string(buffer[:n]), "\nREADY=1") {
			break
		}
	}
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", cmd.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	m.init = strings.TrimSpace(string(children))
	return m
}

// newGroup makes a control group in which systemd can make its own.
func newGroup(t *testing.T) *os.File {
	t.Helper()
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(mounts)) {
		fields := strings.Fields(line)
		if fields[2] != "cgroup2" {
			continue
		}
		dir, err := os.MkdirTemp(fields[1], "pyro-cluster-test-*")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { removeGroups(t, dir) })
		f, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}
	t.Fatal("no control groups of version 2 are mounted here")
	return nil
}

// removeGroups removes a control group with all below it, as soon as their last processes have
// gone.
func removeGroups(t *testing.T, dir string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Error(err)
		return
	}
	for _, e := range entries {
		if e.IsDir() {
			removeGroups(t, filepath.Join(dir, e.Name()))
		}
	}
	for try := 0; ; try++ {
		if err = os.Remove(dir); err == nil || try == 1000 {
			break
		}
		time.Sleep(time.Millisecond)
	}
	if err != nil {
		t.Error(err)
	}
}

// try runs a command on the machine.
func (m *machine) try(args ...string) (string, error) {
	cmd := exec.CommandContext(m.t.Context(), "nsenter", append([]string{"--target", m.init, "--mount", "--pid", "--uts", "--ipc", "--net", "--",
		"env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive"}, args...)...)
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// do runs a command that has to succeed.
func (m *machine) do(args ...string) string {
	m.t.Helper()
	out, err := m.try(args...)
	if err != nil {
		log, _ := m.try("journalctl", "--no-pager", "--lines", "30", "--unit", "pyro-cluster")
		m.t.Fatalf("%v: %v\n%s\n\nthe service's log:\n%s", args, err, out, log)
	}
	return out
}

// want runs a command that has to print something.
func (m *machine) want(want string, args ...string) {
	m.t.Helper()
	if got := m.do(args...); got != want {
		m.t.Errorf("%v: got %q, want %q", args, got, want)
	}
}

// absent checks that files have gone.
func (m *machine) absent(paths ...string) {
	m.t.Helper()
	for _, path := range paths {
		if out, err := m.try("ls", "-d", path); err == nil {
			m.t.Errorf("%s is still there", out)
		}
	}
}

// makeVersions makes packages of two versions in a directory.
func makeVersions(t *testing.T, dir string) {
	t.Helper()
	for _, version := range []string{"v1.0.0", "v1.1.0-rc.1"} {
		var stderr bytes.Buffer
		err := run(context.WithoutCancel(t.Context()), []string{"-o", dir, "-version", version, "-arch", "amd64"}, func(string) string { return "1700000000" }, io.Discard, &stderr)
		if err != nil {
			t.Fatalf("%v\n%s", err, &stderr)
		}
	}
}

const lookup = "PYRO:thing@localhost:1"

func (m *machine) register() {
	m.t.Helper()
	m.do("pyro-cluster", "ns", "register", "thing", lookup, "--timeout", "1m")
}

// keeps checks that the name is still known.  The command waits until the node answers.
func (m *machine) keeps() {
	m.t.Helper()
	if got := m.do("pyro-cluster", "ns", "lookup", "thing", "--timeout", "1m"); !strings.Contains(got, lookup) {
		m.t.Errorf("lookup: got %q, want %s", got, lookup)
	}
}

// checkRefusedSettings checks that an installation leaves the node running if it could not start again.
// The faulty setting is a variable of the unit, which "config check" alone would not see.
func (m *machine) checkRefusedSettings(install ...string) {
	m.t.Helper()
	const dir = "/etc/systemd/system/pyro-cluster.service.d"
	m.do("sh", "-c", "mkdir -p "+dir+` && printf '[Service]\nEnvironment=PCLUSTER_HOST=192.0.2.1 "NOTE=two words"\n' >`+dir+"/open.conf")
	process := m.do("systemctl", "show", "--property=MainPID", "pyro-cluster")
	if out := m.do(install...); !strings.Contains(out, "--insecure") || !strings.Contains(out, "NOT restarted") {
		m.t.Errorf("%v: got %q, want the cause and a warning", install, out)
	}
	m.want(process, "systemctl", "show", "--property=MainPID", "pyro-cluster")
	m.keeps()
	m.do("sh", "-c", "rm -r "+dir+" && systemctl daemon-reload && systemctl restart pyro-cluster")
}

// TestInstalled installs, crashes, upgrades and removes the packages, with a real systemd.
func TestInstalled(t *testing.T) {
	t.Chdir("../../..") // where the packages are made
	m := boot(t, nil)
	makeVersions(t, m.shared)

	t.Run("deb", func(t *testing.T) {
		m := &machine{t, m.shared, m.init}
		m.do("dpkg", "--install", "/mnt/pyro-cluster_1.0.0-1_amd64.deb")
		m.want("active", "systemctl", "is-active", "pyro-cluster")
		m.want("enabled", "systemctl", "is-enabled", "pyro-cluster")
		m.want("pyro-cluster", "ps", "-o", "user:20=", "-C", "pyro-cluster")
		m.do("systemd-analyze", "verify", "pyro-cluster.service")
		m.do("systemd-analyze", "security", "--threshold=20", "pyro-cluster.service") // 0 is best, 100 worst
		m.do("setpriv", "--reuid=pyro-cluster", "--regid=pyro-cluster", "--clear-groups", "pyro-cluster", "config", "check")
		m.register()

		m.do("systemctl", "kill", "--signal=KILL", "pyro-cluster")
		m.keeps()
		m.want("NRestarts=1", "systemctl", "show", "--property=NRestarts", "pyro-cluster")

		m.do("sh", "-c", "sed -i 's/^#backup-dir:/backup-dir:/' /etc/pyro-cluster/config.yaml")
		m.do("dpkg", "--install", "/mnt/pyro-cluster_1.1.0~rc.1-1_amd64.deb")
		m.keeps()
		m.want("backup-dir: /var/lib/pyro-cluster/backups", "grep", "^backup-dir", "/etc/pyro-cluster/config.yaml")
		if got := m.do("pyro-cluster", "cluster", "members"); !strings.Contains(got, "v1.1.0-rc.1") {
			t.Errorf("members after the upgrade: got %q, want the new version", got)
		}
		m.do("timeout", "60", "sh", "-c", "until ls /var/lib/pyro-cluster/backups/*; do sleep 0.1; done") // where the service may write

		m.checkRefusedSettings("dpkg", "--install", "/mnt/pyro-cluster_1.1.0~rc.1-1_amd64.deb")

		m.do("dpkg", "--remove", "pyro-cluster")
		m.absent("/usr/bin/pyro-cluster", "/usr/share/doc/pyro-cluster", "/usr/lib/systemd/system/pyro-cluster.service")
		if out, err := m.try("pgrep", "-x", "pyro-cluster"); err == nil {
			t.Errorf("after remove the process %s runs", out)
		}
		m.do("ls", "/etc/pyro-cluster/config.yaml", "/var/lib/pyro-cluster/node/raft.db")

		m.do("dpkg", "--install", "/mnt/pyro-cluster_1.1.0~rc.1-1_amd64.deb")
		m.keeps()
		m.do("dpkg", "--purge", "pyro-cluster")
		m.absent("/etc/pyro-cluster", "/var/lib/pyro-cluster", "/etc/systemd/system/multi-user.target.wants/pyro-cluster.service")
	})

	t.Run("rpm", func(t *testing.T) {
		m := &machine{t, m.shared, m.init}
		rpm := func(args ...string) { m.do(append([]string{"rpm", "--force-debian", "--nodeps"}, args...)...) } // no package of Debian is in its database
		rpm("--install", "/mnt/pyro-cluster-1.0.0-1.x86_64.rpm")
		m.do("systemctl", "enable", "--now", "pyro-cluster")
		m.register()
		m.do("sh", "-c", "echo 'log-format: json' >>/etc/pyro-cluster/config.yaml")
		rpm("--upgrade", "/mnt/pyro-cluster-1.1.0~rc.1-1.x86_64.rpm")
		m.keeps()
		m.want("log-format: json", "tail", "-n1", "/etc/pyro-cluster/config.yaml")
		if got := m.do("pyro-cluster", "cluster", "members"); !strings.Contains(got, "v1.1.0-rc.1") {
			t.Errorf("members after the upgrade: got %q, want the new version", got)
		}
		m.checkRefusedSettings("rpm", "--force-debian", "--nodeps", "--upgrade", "--oldpackage", "/mnt/pyro-cluster-1.0.0-1.x86_64.rpm")
		rpm("--erase", "pyro-cluster")
		m.absent("/usr/bin/pyro-cluster", "/usr/lib/systemd/system/pyro-cluster.service", "/etc/systemd/system/multi-user.target.wants/pyro-cluster.service")
		if out, err := m.try("pgrep", "-x", "pyro-cluster"); err == nil {
			t.Errorf("after the removal the process %s runs", out)
		}
		m.do("ls", "/etc/pyro-cluster/config.yaml.rpmsave", "/var/lib/pyro-cluster/node/raft.db")
	})

	t.Run("three machines", func(t *testing.T) { testThreeMachines(t, m.shared) })
}

// testThreeMachines does what docs/operate/deploy.md says, step by step.  The machines share a network, in
// which each has an address.
func testThreeMachines(t *testing.T, packages string) {
	machines := []*machine{boot(t, nil)}
	for range 2 {
		machines = append(machines, boot(t, machines[0]))
	}
	const deb = "pyro-cluster_1.0.0-1_amd64.deb"
	for _, m := range machines {
		copyFile(t, filepath.Join(packages, deb), filepath.Join(m.shared, deb))
	}
	hosts := []string{"10.7.0.1", "10.7.0.2", "10.7.0.3"}
	for i, m := range machines {
		m.do("ip", "address", "add", hosts[i]+"/32", "dev", "lo")
	}
	first := machines[0]
	for _, m := range machines {
		m.do("dpkg", "--no-triggers", "--install", "/mnt/"+deb)
		m.do("systemctl", "stop", "pyro-cluster") // here they would all be localhost
	}
	first.do("pyro-cluster", "tls", "init", "/mnt/pki")
	first.do(append([]string{"pyro-cluster", "tls", "issue", "/mnt/pki", "--for", "node"}, hosts...)...)
	for i, m := range machines {
		for _, file := range []string{"ca.pem", hosts[i] + ".pem", hosts[i] + ".key"} {
			copyFile(t, filepath.Join(first.shared, "pki", file), filepath.Join(m.shared, file))
			m.do("install", "-m", "640", "-g", "pyro-cluster", "/mnt/"+file, "/etc/pyro-cluster/")
		}
		config := fmt.Sprintf(`data-dir: /var/lib/pyro-cluster/node
host: %[1]s
expect: 3
join: [10.7.0.1:9092, 10.7.0.2:9092, 10.7.0.3:9092]
node-cert: /etc/pyro-cluster/%[1]s.pem
node-key: /etc/pyro-cluster/%[1]s.key
node-ca: /etc/pyro-cluster/ca.pem
insecure: true
`, hosts[i])
		if err := os.WriteFile(filepath.Join(m.shared, "config.yaml"), []byte(config), 0o644); err != nil {
			t.Fatal(err)
		}
		m.do("cp", "/mnt/config.yaml", "/etc/pyro-cluster/config.yaml")
		m.do("rm", "-rf", "/var/lib/pyro-cluster/node")
		m.do("systemctl", "enable", "--now", "pyro-cluster") // must not wait for the others
	}
	nodes := "10.7.0.1:9090,10.7.0.2:9090,10.7.0.3:9090"
	first.do("pyro-cluster", "ns", "register", "thing", lookup, "--ns", nodes, "--timeout", "1m")
	first.do("systemctl", "stop", "pyro-cluster")
	if got := machines[1].do("pyro-cluster", "ns", "lookup", "thing", "--ns", nodes, "--timeout", "1m"); !strings.Contains(got, lookup) {
		t.Errorf("lookup without the first machine: got %q, want %s", got, lookup)
	}
	testRestore(t, machines, nodes)
}

// testRestore runs the commands of docs/operate/backup.md: it schedules backups, loses the data of all
// nodes, and restores it.
func testRestore(t *testing.T, machines []*machine, nodes string) {
	doc, err := os.ReadFile("docs/operate/backup.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(doc), "\n## With the packages\n")
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1)
	if len(blocks) != 4 {
		t.Fatalf("docs/operate/backup.md has %d blocks of commands for the packages, want 4", len(blocks))
	}
	schedule, stop, restore, start := blocks[0][1], blocks[1][1], blocks[2][1], blocks[3][1]
	on := func(machines []*machine, script string) {
		for _, m := range machines {
			m.do("timeout", "180", "sh", "-ec", script)
		}
	}
	on(machines, "mount --mkdir -t tmpfs backups /var/backups/pyro-cluster\n"+schedule+
		"until ls /var/backups/pyro-cluster/*.backup; do sleep 0.2; done")
	first := machines[0]
	first.do("pyro-cluster", "ns", "remove", "thing", "--ns", nodes, "--timeout", "1m") // now only backups have it
	on(machines, stop)
	on(machines[:1], restore)
	on(machines, start)
	on(machines[:1], "until [ $(pyro-cluster cluster members --ns "+nodes+" | grep -cw -e voter -e leader -e follower) = 3 ]; do sleep 0.2; done")
	first.do("systemctl", "stop", "pyro-cluster")
	if got := first.do("pyro-cluster", "ns", "lookup", "thing", "--ns", nodes, "--timeout", "1m"); !strings.Contains(got, lookup) {
		t.Errorf("lookup at the machines that joined the restored node: got %q, want %s", got, lookup)
	}
}

func copyFile(t *testing.T, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(to, content, 0o600); err != nil {
		t.Fatal(err)
	}
}
