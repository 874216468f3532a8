package machines

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
)

// Connect makes machines with these addresses, which are in 10.77.0.0/24, and connects them by a
// switch.  The calling program is on the same network, at 10.77.0.254.
func Connect(addresses ...string) error {
	lines := []string{
		"mount -t tmpfs tmpfs /run", // where ip keeps the names of namespaces
		"ip link set lo up", "ip link add name switch type bridge", "ip addr add 10.77.0.254/24 brd + dev switch", "ip link set switch up",
	}
	for i, a := range addresses {
		port := fmt.Sprint("port", i)
		lines = append(lines, "ip netns add "+a, "ip link add name "+port+" type veth peer name eth0 netns "+a,
			"ip link set "+port+" master switch up", "ip -n "+a+" link set lo up", "ip -n "+a+" addr add "+a+"/24 brd + dev eth0",
			"ip -n "+a+" link set eth0 up", "ip -n "+a+" route add default via 10.77.0.254")
	}
	for _, line := range lines {
		if err := run(line); err != nil {
			return err
		}
	}
	return nil
}

func run(line string) error {
	args := strings.Fields(line)
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", line, err, out)
	}
	return nil
}

// Command returns a command that runs on the machine with an address.
func Command(machine string, args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", machine}, args...)...)
}

// Lose makes all packets vanish that one machine sends to another, until heal is called.  Packets
// in the other direction arrive.
func Lose(from, to string) (heal func() error, err error) {
	// They go to an Ethernet address that nobody has.
	entry := to + " dev eth0"
	if err := run("ip -n " + from + " neigh replace " + entry + " lladdr 02:00:00:00:00:01 nud permanent"); err != nil {
		return nil, err
	}
	return sync.OnceValue(func() error { return run("ip -n " + from + " neigh del " + entry) }), nil
}
