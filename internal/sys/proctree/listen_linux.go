package proctree

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// CheckListens returns an error if [Tree.Listens] cannot work on this machine.
func CheckListens() error { return nil }

func (p *subprocess) listens(port int) bool {
	sockets := listeningSockets(port)
	for _, child := range descendants(p.cmd.Process.Pid, func(process) bool { return true }) {
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", child.pid)) // the pattern is valid
		for _, descriptor := range descriptors {
			if target, err := os.Readlink(descriptor); err == nil && sockets[target] {
				return true
			}
		}
	}
	return false
}

// listeningSockets returns the sockets that listen on a port, as the links in /proc/PID/fd name them.
func listeningSockets(port int) map[string]bool {
	// The columns of /proc/net/tcp, and the state TCP_LISTEN.
	const localAddress, state, inode, listening = 1, 3, 9, "0A"
	suffix := fmt.Sprintf(":%04X", port)
	sockets := map[string]bool{}
	for _, path := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, _ := os.ReadFile(path) // a kernel without IPv6 has no tcp6
		for line := range strings.Lines(string(table)) {
			fields := strings.Fields(line)
			if len(fields) > inode && fields[state] == listening && strings.HasSuffix(fields[localAddress], suffix) {
				sockets["socket:["+fields[inode]+"]"] = true
			}
		}
	}
	return sockets
}
