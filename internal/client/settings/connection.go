package settings

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/client/nodelist"
)

// Connection is the parsed settings of a program that has no flags for them.
type Connection struct {
	Nodes   []string
	Timeout time.Duration // zero if no source sets it
	Credentials
}

// Connection resolves and parses the settings.  nodes, if not empty, come before those of the sources.
func (s Sources) Connection(nodes []string) (Connection, error) {
	v, err := s.Resolve(Given{Nodes: len(nodes) > 0})
	if err != nil {
		return Connection{}, err
	}
	c := Connection{Nodes: nodes, Credentials: Credentials{Spell: v.spell}}
	if len(nodes) == 0 {
		if c.Nodes, err = nodelist.Split(cmp.Or(v.ByKey["ns"].Text, DefaultNode)); err != nil {
			return c, v.Invalid("ns", err)
		}
	}
	if c.Timeout, err = parseTimeout(v.ByKey["timeout"].Text); err != nil {
		return c, v.Invalid("timeout", err)
	}
	if c.CommonName, err = parse.Bool(cmp.Or(v.ByKey["tls-common-name"].Text, "false")); err != nil {
		return c, v.Invalid("tls-common-name", err)
	}
	for key, path := range map[string]*string{"tls-ca": &c.CA, "tls-cert": &c.Cert, "tls-key": &c.Key, "secret-file": &c.SecretFile} {
		*path = v.ByKey[key].Text
		if *path == "" || (key == "tls-ca" && *path == SystemCA) {
			continue
		}
		// The files are read again, and the program may change its directory before that.
		if *path, err = filepath.Abs(*path); err != nil {
			return c, v.Invalid(key, err)
		}
	}
	return c, nil
}

func parseTimeout(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	timeout, err := parse.Duration(text)
	if err == nil && timeout <= 0 {
		return 0, errors.New("want a time above zero, such as 10s")
	}
	return timeout, err
}

// spell names a setting by its source, or by the variable that could set it.
func (v Values) spell(key string) string {
	if value, isSet := v.ByKey[key]; isSet && value.Variable == "" {
		return fmt.Sprintf("%s of context %s", key, v.Context)
	}
	return variableOf(key)
}
