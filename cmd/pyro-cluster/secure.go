package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"

	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/client/servertoken"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
)

// systemCA is the --tls-ca that selects the operating system's CAs.
const systemCA = "system"

// security holds the flags for TLS and the shared secret.  It is safe for concurrent use once they
// are set.
type security struct {
	cert, key, ca string
	commonName    bool
	secretFile    string
	log           *slog.Logger // gets the failures to read a file again; may be nil

	intercept func(ctx context.Context, to python.URI, method string, run func(context.Context) error) error // wraps each call, for tracing; may be nil

	mu     sync.Mutex         // guards opened
	opened *core.ProxyOptions // nil until client has succeeded
}

// securityFlags names the flags of [security], so that commands which do not use them can reject
// them.
var securityFlags = []string{"tls-ca", "tls-cert", "tls-key", "tls-common-name", "secret-file"}

func (s *security) add(flags *pflag.FlagSet) {
	flags.StringVar(&s.ca, "tls-ca", "", "connect over TLS, and trust servers whose certificate is signed by a CA in this PEM `file` or directory; "+`"system"`+" means the operating system's CAs")
	flags.StringVar(&s.cert, "tls-cert", "", "PEM `file` with the TLS certificate that this process presents")
	flags.StringVar(&s.key, "tls-key", "", "PEM `file` with the private key for --tls-cert")
	flags.BoolVar(&s.commonName, "tls-common-name", false, "also accept a server certificate that names the host only in its common name, as Python does")
	flags.StringVar(&s.secretFile, "secret-file", "", "`file` with one secret per line; a client sends the first secret, and a node accepts any of them")
}

// withoutContext returns the credentials that flags and variables have given.  A context sets a flag
// without marking it as changed.
func (s *security) withoutContext(flags *pflag.FlagSet) *security {
	given := func(flag, value string) string {
		if !flags.Changed(flag) {
			return ""
		}
		return value
	}
	return &security{
		ca: given("tls-ca", s.ca), cert: given("tls-cert", s.cert), key: given("tls-key", s.key),
		commonName: s.commonName && flags.Changed("tls-common-name"),
		secretFile: given("secret-file", s.secretFile),
		log:        s.log, intercept: s.intercept,
	}
}

func (s *security) check() error {
	switch {
	case (s.cert == "") != (s.key == ""):
		return usageError(errors.New("--tls-cert and --tls-key belong together"), "give both or none")
	case s.commonName && s.ca == "":
		return usageError(errors.New("--tls-common-name without --tls-ca"), "say with --tls-ca whom to trust")
	}
	return nil
}

// client returns options for connections to nodes, which follow the files.  It opens those only
// once, because later they may be half replaced, and a pipe would be empty.
func (s *security) client() (core.ProxyOptions, error) {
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

func (s *security) open() (core.ProxyOptions, error) {
	opts := core.ProxyOptions{TLSCommonName: s.commonName}
	if err := s.check(); err != nil {
		return opts, err
	}
	if s.cert != "" && s.ca == "" {
		return opts, usageError(errors.New("--tls-cert without --tls-ca"), "say with --tls-ca whom to trust")
	}
	files, err := s.clientFiles(s.log)
	if err != nil {
		return opts, err
	}
	opts.TLSSource = tlsSource(files)
	secret, err := s.secret()
	if secret != "" {
		source := &secretSource{path: s.secretFile, log: s.log, last: secret}
		opts.Credentials = source.credentials
		opts.Handshake = secret // for commands that redact the secret, or hand it to a child process
	}
	return opts, err
}

// withoutSecret replaces the secret, which only nodes may see, by server tokens.
func withoutSecret(opts core.ProxyOptions) core.ProxyOptions {
	opts.ServerToken = servertoken.FromOptions(opts)
	opts.Handshake, opts.Credentials = nil, nil
	return opts
}

// clientFiles reads the files for outgoing TLS connections.  It returns nil without --tls-ca.
func (s *security) clientFiles(log *slog.Logger) (*certs.Files, error) {
	if s.ca == "" {
		return nil, nil
	}
	ca := s.ca
	if ca == systemCA {
		ca = ""
	}
	return tlsFiles("--tls-ca, --tls-cert and --tls-key", certs.Options{Cert: s.cert, Key: s.key, CA: ca, Logger: log})
}

// tlsSource returns the source of TLS configurations for files, or nil if files is nil.
func tlsSource(files *certs.Files) func() *tls.Config {
	if files == nil {
		return nil
	}
	return files.Config
}

// secret returns the first line of --secret-file; empty without the flag.
func (s *security) secret() (string, error) {
	if s.secretFile == "" {
		return "", nil
	}
	return firstLine("--secret-file", s.secretFile)
}

// firstLine returns the first line of a secret file, skipping blank lines and comments.  flag is
// used in errors.
func firstLine(flag, file string) (string, error) {
	lines, err := secretLines(flag, file)
	if err != nil {
		return "", err
	}
	return lines[0].Text, nil
}

// secretLines returns the lines of a secret file.  It fails if there are none.
func secretLines(flag, file string) ([]textfile.Line, error) {
	const hint = "name a file with the secret in its first line"
	content, err := os.ReadFile(file)
	if err != nil {
		return nil, usageError(fmt.Errorf("%s: %w", flag, err), hint)
	}
	lines, hasComments, err := textfile.Lines(content)
	switch {
	case err != nil:
		return nil, usageError(fmt.Errorf("%s %s: %w", flag, file, err), "")
	case len(lines) == 0 && hasComments:
		return nil, usageError(fmt.Errorf("%s %s has no secret, only comments", flag, file), "write a secret that does not begin with #")
	case len(lines) == 0:
		return nil, usageError(fmt.Errorf("%s %s has no secret", flag, file), "write it into the first line")
	}
	return lines, nil
}

// serverCredentials reads a server's TLS files and the secrets of its clients.  Each is nil if its
// flags are not given.
func (s *security) serverCredentials(clientCA string, log *slog.Logger) (files *certs.Files, secret auth.Check, err error) {
	if err := s.check(); err != nil {
		return nil, nil, err
	}
	if clientCA != "" && s.cert == "" {
		return nil, nil, usageError(errors.New("--tls-client-ca without --tls-cert"), "give the node a certificate with --tls-cert and --tls-key")
	}
	if s.cert != "" {
		files, err = tlsFiles("--tls-cert, --tls-key and --tls-client-ca", certs.Options{Cert: s.cert, Key: s.key, CA: clientCA, Logger: log})
		if err != nil {
			return nil, nil, err
		}
	}
	if _, err := s.secret(); err != nil {
		return nil, nil, err
	}
	if s.secretFile != "" {
		if secret, err = auth.SecretFileWithLogger(s.secretFile, log); err != nil {
			return nil, nil, usageError(err, "")
		}
	}
	return files, secret, nil
}

// protect makes a daemon require the TLS and the secret that the flags name.
func (s *security) protect(clientCA string, opts *core.DaemonOptions) error {
	files, secret, err := s.serverCredentials(clientCA, s.log)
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

// tlsFiles opens the TLS files in opts.  flags names their flags in errors.
func tlsFiles(flags string, opts certs.Options) (*certs.Files, error) {
	files, err := certs.Open(opts)
	if err != nil {
		return nil, usageError(fmt.Errorf("%s: %w", flags, err), "give PEM files that belong together")
	}
	return files, nil
}
