package env

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/term"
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
	m := Machine{Variables: map[string]string{}, NodeFile: DefaultNodeFile}
	for _, v := range os.Environ() {
		name, value, _ := strings.Cut(v, "=")
		m.Variables[name] = value
	}
	if width, _, err := term.GetSize(int(os.Stdout.Fd())); err == nil {
		m.TerminalColumns = width
	}
	if dir, err := os.UserConfigDir(); err == nil {
		m.ConfigDir = filepath.Join(dir, "pyro-cluster")
	}
	return m
}
