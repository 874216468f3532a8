package env

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"sync"

	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/internal/client/settings"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
)

// Security holds the flags for TLS and the shared secret.  It is safe for concurrent use once they
// are set.
type Security struct {
	Cert, Key, CA string
	CommonName    bool
	SecretFile    string
	Log           *slog.Logger // gets the failures to read a file again; may be nil

	intercept func(ctx context.Context, to python.URI, method string, run func(context.Context) error) error // wraps each call, for tracing; may be nil

	mu     sync.Mutex         // guards opened
	opened *core.ProxyOptions // nil until client has succeeded
}

// SecurityFlags names the flags of [Security], so that commands which do not use them can reject
// them.
var SecurityFlags = settings.CredentialKeys

func (s *Security) add(flags *pflag.FlagSet) {
	flags.StringVar(&s.CA, "tls-ca", "", "connect over TLS, and trust servers whose certificate is signed by a CA in this PEM `file` or directory; "+`"system"`+" means the operating system's CAs")
	flags.StringVar(&s.Cert, "tls-cert", "", "PEM `file` with the TLS certificate that this process presents")
	flags.StringVar(&s.Key, "tls-key", "", "PEM `file` with the private key for --tls-cert")
	flags.BoolVar(&s.CommonName, "tls-common-name", false, "also accept a server certificate that names the host only in its common name, as Python does")
	flags.StringVar(&s.SecretFile, "secret-file", "", "`file` with one secret per line; a client sends the first secret, and a node accepts any of them")
}

// WithoutContext returns the credentials that flags and variables have given.  A context sets a flag
// without marking it as changed.
func (s *Security) WithoutContext(flags *pflag.FlagSet) *Security {
	given := func(flag, value string) string {
		if !flags.Changed(flag) {
			return ""
		}
		return value
	}
	return &Security{
		CA: given("tls-ca", s.CA), Cert: given("tls-cert", s.Cert), Key: given("tls-key", s.Key),
		CommonName: s.CommonName && flags.Changed("tls-common-name"),
		SecretFile: given("secret-file", s.SecretFile),
		Log:        s.Log, intercept: s.intercept,
	}
}

// OnlyTLS returns these credentials without the secret.
func (s *Security) OnlyTLS() *Security {
	return &Security{Cert: s.Cert, Key: s.Key, CA: s.CA, CommonName: s.CommonName, Log: s.Log}
}

func (s *Security) credentials(log *slog.Logger) settings.Credentials {
	return settings.Credentials{
		Cert: s.Cert, Key: s.Key, CA: s.CA, CommonName: s.CommonName, SecretFile: s.SecretFile,
		Spell: func(key string) string { return "--" + key }, Logger: log,
	}
}

// Check refuses flags that do not fit together.
func (s *Security) Check() error { return SettingsError(s.credentials(nil).Check()) }

// ProxyOptions returns options for connections to nodes, which follow the files.  It opens those only
// once, because later they may be half replaced, and a pipe would be empty.
func (s *Security) ProxyOptions() (core.ProxyOptions, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.opened == nil {
		opts, err := s.open()
		if err != nil {
			return core.ProxyOptions{}, err
		}
		s.opened = &opts
	}
	opts := *s.opened
	opts.Intercept = s.intercept
	return opts, nil
}

func (s *Security) open() (core.ProxyOptions, error) {
	opts, err := s.credentials(s.Log).ToNodes()
	if err != nil || opts.Credentials == nil {
		return opts, SettingsError(err)
	}
	// Some commands redact the secret, or hand it to a child process.
	opts.Handshake, err = opts.Credentials(context.Background())
	return opts, err
}

// WithoutSecret replaces the secret, which only nodes may see, by server tokens.
func WithoutSecret(opts core.ProxyOptions) core.ProxyOptions {
	opts.ServerToken = servertoken.FromOptions(opts)
	opts.Handshake, opts.Credentials = nil, nil
	return opts
}

// ClientFiles reads the files for outgoing TLS connections.  It returns nil without --tls-ca.
func (s *Security) ClientFiles(log *slog.Logger) (*certs.Files, error) {
	files, err := s.credentials(log).Files(tls.NoClientCert)
	return files, SettingsError(err)
}

// TLSSource returns the source of TLS configurations for files, or nil if files is nil.
func TLSSource(files *certs.Files) func() *tls.Config {
	if files == nil {
		return nil
	}
	return files.Config
}

// SecretLines returns the lines of a secret file.  It fails if there are none.
func SecretLines(flag, file string) ([]textfile.Line, error) {
	lines, err := settings.SecretLines(flag, file)
	return lines, SettingsError(err)
}

// ServerCredentials reads a server's TLS files and the secrets of its clients.  Each is nil if its
// flags are not given.
func (s *Security) ServerCredentials(clientCA string, log *slog.Logger) (files *certs.Files, secret auth.Check, err error) {
	if err := s.Check(); err != nil {
		return nil, nil, err
	}
	if clientCA != "" && s.Cert == "" {
		return nil, nil, UsageError(errors.New("--tls-client-ca without --tls-cert"), "give the node a certificate with --tls-cert and --tls-key")
	}
	if s.Cert != "" {
		files, err = TLSFiles("--tls-cert, --tls-key and --tls-client-ca", certs.Options{Cert: s.Cert, Key: s.Key, CA: clientCA, Logger: log})
		if err != nil {
			return nil, nil, err
		}
	}
	if s.SecretFile != "" {
		if _, err := SecretLines("--secret-file", s.SecretFile); err != nil {
			return nil, nil, err
		}
		if secret, err = auth.SecretFileWithLogger(s.SecretFile, log); err != nil {
			return nil, nil, UsageError(err, "")
		}
	}
	return files, secret, nil
}

// Protect makes a daemon require the TLS and the secret that the flags name.
func (s *Security) Protect(clientCA string, opts *core.DaemonOptions) error {
	files, secret, err := s.ServerCredentials(clientCA, s.Log)
	if err != nil {
		return err
	}
	if files != nil {
		opts.TLS = files.Server()
	}
	if policy := (authn.Policy{Secret: secret, Certificate: clientCA != ""}); policy.Closed() {
		opts.ValidateHandshake = policy.ValidateHandshake
	}
	return nil
}

// TLSFiles opens the TLS files in opts.  flags names their flags in errors.
func TLSFiles(flags string, opts certs.Options) (*certs.Files, error) {
	files, err := settings.OpenFiles(flags, opts)
	return files, SettingsError(err)
}
