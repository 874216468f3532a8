package proctree

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
)

// CheckListens returns an error if [Tree.Listeners] cannot work on this machine.
func CheckListens() error { return nil }

func (p *subprocess) listeners() []netip.AddrPort {
	sockets := listeningSockets()
	var found []netip.AddrPort
	for _, child := range descendants(p.cmd.Process.Pid, func(process) bool { return true }) {
		descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", child.pid)) // the pattern is valid
		for _, descriptor := range descriptors {
			target, _ := os.Readlink(descriptor) // it may have been closed
			if address, isListener := sockets[target]; isListener {
				found = append(found, address)
			}
		}
	}
	return found
}

// listeningSockets returns the addresses of the listening sockets, by the targets of their links in /proc/PID/fd.
func listeningSockets() map[string]netip.AddrPort {
	// The columns of /proc/net/tcp, and the state TCP_LISTEN.
	const localAddress, state, inode, listening = 1, 3, 9, "0A"
	sockets := map[string]netip.AddrPort{}
	for _, path := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, _ := os.ReadFile(path) // a kernel without IPv6 has no tcp6
		for line := range strings.Lines(string(table)) {
			fields := strings.Fields(line)
			if len(fields) > inode && fields[state] == listening {
				sockets["socket:["+fields[inode]+"]"] = parseSocketAddress(fields[localAddress])
			}
		}
	}
	return sockets
}

// parseSocketAddress parses "0100007F:0050", which is 127.0.0.1:80.  The kernel prints each four bytes of
// the address as a number in the machine's byte order.
func parseSocketAddress(text string) netip.AddrPort {
	var ip []byte
	var port uint16
	if _, err := fmt.Sscanf(text, "%x:%x", &ip, &port); err != nil {
		return netip.AddrPort{}
	}
	for i := 0; i+4 <= len(ip); i += 4 {
		binary.NativeEndian.PutUint32(ip[i:], binary.BigEndian.Uint32(ip[i:]))
	}
	address, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(address, port)
}
