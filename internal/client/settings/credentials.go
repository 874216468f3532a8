package settings

import (
	"crypto/tls"
	"fmt"
	"log/slog"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
)

// SystemCA is the value of tls-ca that selects the operating system's CAs.
const SystemCA = "system"

// Credentials name the files for TLS and the shared secret.
type Credentials struct {
	Cert, Key, CA string
	CommonName    bool
	SecretFile    string

	Spell  func(key string) string // names a setting in errors, as the user sets it
	Logger *slog.Logger            // gets the failures to read a file again; may be nil
}

// Check refuses settings that do not fit together.
func (c Credentials) Check() error {
	switch {
	case (c.Cert == "") != (c.Key == ""):
		return invalid(fmt.Errorf("%s and %s belong together", c.Spell("tls-cert"), c.Spell("tls-key")), "give both or none")
	case c.CommonName && c.CA == "":
		return c.needsCA("tls-common-name")
	}
	return nil
}

func (c Credentials) needsCA(key string) error {
	ca := c.Spell("tls-ca")
	return invalid(fmt.Errorf("%s without %s", c.Spell(key), ca), "say with "+ca+" whom to trust")
}

// ToNodes returns the options for connections to nodes, which follow the files.  They send the secret, so
// they are not for connections to other servers.
func (c Credentials) ToNodes() (core.ProxyOptions, error) {
	opts := core.ProxyOptions{TLSCommonName: c.CommonName}
	if err := c.Check(); err != nil {
		return opts, err
	}
	if c.Cert != "" && c.CA == "" {
		return opts, c.needsCA("tls-cert")
	}
	files, err := c.Files(tls.NoClientCert)
	if err != nil {
		return opts, err
	}
	if files != nil {
		opts.TLSSource = files.Config
	}
	if c.SecretFile == "" {
		return opts, nil
	}
	source := &secretSource{what: c.Spell("secret-file"), path: c.SecretFile, log: c.Logger}
	if source.last, err = firstLine(source.what, source.path); err != nil {
		return opts, err
	}
	opts.Credentials = source.credentials
	return opts, nil
}

// Files reads the files for TLS.  It returns nil without a CA.  clientAuth matters only to a server.
func (c Credentials) Files(clientAuth tls.ClientAuthType) (*certs.Files, error) {
	if c.CA == "" {
		return nil, nil
	}
	opts := certs.Options{Cert: c.Cert, Key: c.Key, CA: c.CA, ClientAuth: clientAuth, Logger: c.Logger}
	if c.CA == SystemCA {
		opts.CA = ""
	}
	return OpenFiles(fmt.Sprintf("%s, %s and %s", c.Spell("tls-ca"), c.Spell("tls-cert"), c.Spell("tls-key")), opts)
}

// OpenFiles opens the TLS files in opts.  what names their settings in errors.
func OpenFiles(what string, opts certs.Options) (*certs.Files, error) {
	files, err := certs.Open(opts)
	if err != nil {
		return nil, invalid(fmt.Errorf("%s: %w", what, err), "give PEM files that belong together")
	}
	return files, nil
}
