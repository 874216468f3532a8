// Package settings finds out which cluster a program talks to, and with which credentials.  It reads the
// variables and the contexts for the command line and for the root package.  The Python package follows the
// same rules, and asks the command line about contexts.
package settings

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// Prefix begins the name of each of our variables.  Pyro5 would fail on an unknown variable that begins with PYRO_.
const Prefix = "PCLUSTER_"

// DefaultNode is the node of a program without any settings.
const DefaultNode = "localhost:9090"

// PyroPortVariable is Pyro's variable for the port of the name server.
const PyroPortVariable = "PYRO_NS_PORT"

const pyroHostVariable = "PYRO_NS_HOST"

// A key names a setting.  It is also the name of its flag, and its key in a context.
var (
	// CredentialKeys are the settings of [Credentials].
	CredentialKeys = []string{"tls-ca", "tls-cert", "tls-key", "tls-common-name", "secret-file"}
	// Keys are all settings of a connection.
	Keys = append([]string{"ns", "timeout"}, CredentialKeys...)
)

// variableOf returns the variable for a key, such as PCLUSTER_TLS_CA.
func variableOf(key string) string {
	return Prefix + strings.ToUpper(strings.ReplaceAll(key, "-", "_"))
}

// Sources are the places that have settings.
type Sources struct {
	Variables map[string]string
	Contexts  Store
}

// OfProcess returns the sources of the running process.
func OfProcess() Sources {
	s := Sources{Variables: map[string]string{}, Contexts: Store{ConfigDir()}}
	for _, v := range os.Environ() {
		name, value, _ := strings.Cut(v, "=")
		s.Variables[name] = value
	}
	return s
}

// Variable returns the value of a variable, without the line break of a file that it may come from.
func (s Sources) Variable(name string) string { return strings.TrimRight(s.Variables[name], "\r\n") }

// Given is what the program's arguments say.  They come before all sources.
type Given struct {
	Nodes   bool   // they name the nodes
	Context string // empty means PCLUSTER_CONTEXT, and then the current context
	// OnlyContext lets the context define the whole connection, so that variables which are meant for
	// another cluster do not leak into it.
	OnlyContext bool
}

// Values are the settings that the sources have.
type Values struct {
	ByKey   map[string]Value
	Context string // the context in use; empty if there is none

	contextsPath string
}

// Value is the unparsed value of a setting.
type Value struct {
	Text     string
	Variable string // the one that has set it; empty if the context has
}

// Resolve takes each setting from its variable, and else from the context.  No context is used if an
// argument or a variable names the nodes, since its credentials belong to its own nodes.
func (s Sources) Resolve(given Given) (Values, error) {
	v := Values{ByKey: map[string]Value{}, contextsPath: s.Contexts.Path()}
	if !given.OnlyContext {
		given.Context = cmp.Or(given.Context, s.Variable(variableOf("context")))
		for _, key := range Keys {
			if text := s.Variable(variableOf(key)); text != "" {
				v.ByKey[key] = Value{text, variableOf(key)}
			}
		}
	}
	if _, hasNodes := v.ByKey["ns"]; hasNodes || given.Nodes {
		return v, nil
	}
	if given.Context == "" && !given.OnlyContext {
		node, err := s.pyroNode()
		if err != nil {
			return v, err
		}
		if node.Text != "" {
			v.ByKey["ns"] = node
			return v, nil
		}
	}
	err := v.addContext(s.Contexts, given.Context)
	return v, err
}

// addContext adds the settings of the named or else the current context that v lacks.
func (v *Values) addContext(store Store, name string) error {
	all, err := store.Read()
	if err != nil {
		return err
	}
	if v.Context = cmp.Or(name, all.Current); v.Context == "" {
		return nil
	}
	saved, err := all.Get(v.Context)
	for key, text := range saved {
		if _, isSet := v.ByKey[key]; !isSet {
			v.ByKey[key] = Value{Text: text}
		}
	}
	return err
}

// PyroPort returns the port in [PyroPortVariable], or "".
func (s Sources) PyroPort() (string, error) {
	port := textfile.Trim(s.Variables[PyroPortVariable])
	if n, err := strconv.Atoi(port); port != "" && (err != nil || n < 1 || n > 65535) {
		return "", invalid(fmt.Errorf("%s is %q", PyroPortVariable, port), "give a port from 1 to 65535, or unset it")
	}
	return port, nil
}

// pyroNode returns the node that Pyro's own variables name.  Its text is empty if they name none.
func (s Sources) pyroNode() (Value, error) {
	host := textfile.Trim(s.Variables[pyroHostVariable])
	port, err := s.PyroPort()
	switch {
	case err != nil:
		return Value{}, err
	case host != "":
		return Value{net.JoinHostPort(strings.Trim(host, "[]"), cmp.Or(port, "9090")), pyroHostVariable}, nil
	case port != "":
		return Value{net.JoinHostPort("localhost", port), PyroPortVariable}, nil
	}
	return Value{}, nil
}

// Invalid returns the error for a value that cannot be parsed.
func (v Values) Invalid(key string, err error) error {
	value := v.ByKey[key]
	if value.Variable != "" {
		return invalid(fmt.Errorf("%s is %q: %w", value.Variable, value.Text, err), "correct it")
	}
	return invalid(fmt.Errorf("context %s: %s is %q: %w", v.Context, key, value.Text, err), "correct it in "+v.contextsPath)
}
