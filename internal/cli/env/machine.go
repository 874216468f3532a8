package env

import (
	"os"

	"golang.org/x/term"

	"github.com/pyro-cluster/pyro-cluster/internal/client/settings"
)

// Machine is the program's view of its process and machine.  Tests pass their own.
type Machine struct {
	Variables       map[string]string
	ConfigDir       string // the user's directory for this program; empty if there is none
	NodeFile        string // settings of this machine's node; need not exist
	TerminalColumns int    // width of standard output; 0 if that is no terminal
}

// DefaultNodeFile is the configuration file that the Linux packages install.
const DefaultNodeFile = "/etc/pyro-cluster/config.yaml"

// ThisMachine returns the view of the running process.
func ThisMachine() Machine {
	process := settings.OfProcess()
	m := Machine{Variables: process.Variables, ConfigDir: process.Contexts.Dir, NodeFile: DefaultNodeFile}
	if width, _, err := term.GetSize(int(os.Stdout.Fd())); err == nil {
		m.TerminalColumns = width
	}
	return m
}
