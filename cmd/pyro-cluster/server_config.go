package main

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	supportcmd "github.com/pyro-cluster/pyro-cluster/internal/cli/support"
	"github.com/pyro-cluster/pyro-cluster/internal/node/conductor"
	"github.com/pyro-cluster/pyro-cluster/internal/node/support"
	"github.com/pyro-cluster/pyro-cluster/server"
)

// config turns the flags into a valid configuration.
func (f *serverFlags) config(cmd *cobra.Command) (cfg server.Config, err error) {
	cfg = f.node
	cfg.Version = programVersion()
	cfg.Profile = cluster.Profile(f.profile)
	cfg.LogStore = cluster.LogStore(f.logStore)
	if cfg.Consistency, err = parseConsistency(f.consistency); err != nil {
		return cfg, err
	}
	memory, err := env.ParseSize(f.maxMemory)
	if err != nil || memory < 1 || memory > math.MaxInt {
		return cfg, env.UsageError(fmt.Errorf("--max-memory-per-client is %q", f.maxMemory), "write it as 500MB or 2GiB")
	}
	cfg.Limits.MaxMemoryPerClient = int(memory)
	message, err := env.ParseSize(f.maxMessage)
	if err != nil || message < 1 || message > math.MaxInt {
		return cfg, env.UsageError(fmt.Errorf("--max-message-size is %q", f.maxMessage), "write it as 16MiB")
	}
	cfg.Limits.MaxMessageBytes = int(message)
	cfg.Logger, cfg.Support = nodeLog(cmd, f.logLevel, f.logFormat)
	if err := f.configSecurity(&cfg); err != nil {
		return cfg, err
	}
	if cfg.ACL, err = readACL(f.aclFile); err != nil {
		return cfg, env.UsageError(fmt.Errorf("--acl-file: %w", err), "name a file with rules")
	}
	cfg.NextACL = aclRereader(f.aclFile)
	if cfg.HTTP, err = f.configHTTP(cfg.Logger); err != nil {
		return cfg, err
	}
	warnOfUnusedGatewayFlags(cmd.Flags(), &cfg)
	if err := f.checkZeros(); err != nil {
		return cfg, err
	}
	cfg.Host = cmp.Or(cfg.Host, "0.0.0.0") // an empty --host means all addresses
	cfg.RemoveDeadMembers, cfg.ReplaceDeadNodes = cmp.Or(cfg.RemoveDeadMembers, never), cmp.Or(cfg.ReplaceDeadNodes, never)
	if f.backup.Dir != "" {
		cfg.Backup = &f.backup
	} else {
		warnOfUnusedBackupFlags(cmd.Flags(), cfg.Logger)
	}
	return cfg, validate(&cfg)
}

// validate words the first fault of cfg in terms of flags.
func validate(cfg *server.Config) error {
	err := cfg.Validate()
	if e, ok := errors.AsType[*server.ConfigError](err); ok && e.Field == "Secret" {
		problem, _ := e.Explain(flagOf)
		return env.UsageError(errors.New(problem), secureSetUp(cfg))
	}
	return nodeError(err, env.ExitUsage)
}

// secureSetUp returns the fewest steps that close a node which admits everybody.
func secureSetUp(cfg *server.Config) string {
	steps := `run "echo admin:$(openssl rand -hex 16) >secrets", and give "--secret-file secrets" to the nodes and their clients.  `
	if cfg.NodeTLS == nil {
		host := cmp.Or(cfg.Advertise, cfg.Host)
		if withoutPort, _, err := net.SplitHostPort(host); err == nil {
			host = withoutPort
		}
		steps += fmt.Sprintf(`For the Raft port, run "pyro-cluster tls init pki" and "pyro-cluster tls issue pki --for node n1 --host %s", `+
			`and give "--node-cert pki/n1.pem --node-key pki/n1.key --node-ca pki/ca.pem".  `, host)
	}
	return steps + "docs/operate/security.md shows how to encrypt the clients' connections, or to require certificates with --tls-client-ca.  To admit everybody, give --insecure"
}

// never is the duration that disables a feature in a [server.Config].  The flags use 0.
const never time.Duration = -1

// checkZeros refuses the values of flags that a [server.Config] would take for "default" or "never".
func (f *serverFlags) checkZeros() error {
	switch l := f.node.Limits; {
	case f.node.PrimaryTimeout < conductor.MinPrimaryTimeout:
		return env.UsageError(fmt.Errorf("--primary-timeout is %v", f.node.PrimaryTimeout), fmt.Sprintf("give %v or more", conductor.MinPrimaryTimeout))
	case f.node.RemoveDeadMembers < 0:
		return env.UsageError(fmt.Errorf("--remove-dead is %v", f.node.RemoveDeadMembers), "give a time such as 10m, or 0 to keep dead members")
	case f.backup.Interval < time.Minute:
		return env.UsageError(fmt.Errorf("--backup-every is %v", f.backup.Interval), "give a minute or more")
	case f.backup.Keep < 1:
		return env.UsageError(fmt.Errorf("--backup-keep is %d", f.backup.Keep), "keep one or more")
	case l.MaxConnections < 1:
		return env.UsageError(fmt.Errorf("--max-connections is %d", l.MaxConnections), "give one or more")
	case l.MaxCallsPerClient < 1:
		return env.UsageError(fmt.Errorf("--max-calls-per-client is %d", l.MaxCallsPerClient), "give one or more")
	}
	return nil
}

// nodeLog returns the logger for a command's nodes, and their contribution to support bundles.
func nodeLog(cmd *cobra.Command, level, format string) (*slog.Logger, server.SupportInfo) {
	tail := new(support.Tail)
	return newLogger(cmd.ErrOrStderr(), level, format, tail), server.SupportInfo{Log: tail.Bytes, Settings: supportcmd.Settings(cmd.Flags())}
}

// configHTTP returns nil for --http-port 0.  It checks the gateway's flags even then.
func (f *serverFlags) configHTTP(log *slog.Logger) (*server.HTTPConfig, error) {
	cfg := &server.HTTPConfig{Port: f.httpPort}
	if !f.noGateway {
		f.gateway.Log = log
		opts, err := f.gateway.Options()
		if err != nil {
			return nil, err
		}
		cfg.Gateway = &opts
	}
	switch {
	case f.httpPort == 0 && f.pprof:
		return nil, env.UsageError(errors.New("--pprof with --http-port 0"), "give a --http-port, which serves the profiles")
	case f.httpPort == 0:
		return nil, nil
	case f.pprof:
		cfg.Profiler = profiler()
	}
	return cfg, nil
}

// warnOfUnusedGatewayFlags names the flags that were given for a gateway that is off.  They are no
// error, since an operator may turn the gateway off and leave its settings in place.
func warnOfUnusedGatewayFlags(flags *pflag.FlagSet, cfg *server.Config) {
	if cfg.HTTP != nil && cfg.HTTP.Gateway != nil {
		return
	}
	cause := "--no-gateway"
	if cfg.HTTP == nil {
		cause = "--http-port 0"
	}
	flags.Visit(func(given *pflag.Flag) {
		if given.Name == "max-crashes" && cfg.NoRouter {
			cfg.Logger.Warn(fmt.Sprintf("--max-crashes has no effect, because --no-router and %s turn the router and the gateway off", cause))
		}
		if strings.HasPrefix(given.Name, "gateway-") {
			cfg.Logger.Warn(fmt.Sprintf("--%s has no effect, because %s turns the gateway off", given.Name, cause))
		}
	})
}

// warnOfUnusedBackupFlags names the flags that were given for backups that have no directory.
func warnOfUnusedBackupFlags(flags *pflag.FlagSet, log *slog.Logger) {
	flags.Visit(func(given *pflag.Flag) {
		if strings.HasPrefix(given.Name, "backup-") && given.Name != "backup-dir" {
			log.Warn(fmt.Sprintf("--%s has no effect, because no backups are saved without --backup-dir", given.Name))
		}
	})
}

// readACL returns the text of the file at path, or nothing if path is empty.
func readACL(path string) (string, error) {
	if path == "" {
		return "", nil
	}
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	text, err := textfile.Read(f, acl.MaxBytes)
	if err == nil && len(text) == 0 {
		err = fmt.Errorf("%s is empty", path)
	}
	return string(text), err
}

// aclRereader returns a function that rereads --acl-file, so that the status can report edits which
// the next start would apply.  It returns nil for a pipe, where a second read could block the node's
// checks.
func aclRereader(path string) func() (string, error) {
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	return func() (string, error) { return readACL(path) }
}

// configSecurity reads the files with certificates and secrets.
func (f *serverFlags) configSecurity(cfg *server.Config) error {
	nodes, err := f.readNodeTLS(cfg.Logger)
	if err != nil {
		return err
	}
	clients, secret, err := f.secure.ServerCredentials(f.clientCA, cfg.Logger)
	if err != nil {
		return err
	}
	dial, err := f.secure.ClientFiles(cfg.Logger)
	if err != nil {
		return err
	}
	cfg.NodeTLS, cfg.NodeTLSOptional = env.TLSSource(nodes), f.nodeTLS == tlsOptional
	cfg.TLS, cfg.TLSOptional, cfg.Secret = env.TLSSource(clients), f.clientTLS == tlsOptional, secret
	cfg.DialTLS, cfg.DialTLSCommonName = env.TLSSource(dial), f.secure.CommonName
	cfg.Certificates = func() (c server.Certificates) {
		c.Node, c.NodeCAs = certificatesOf(nodes)
		c.Server, c.ClientCAs = certificatesOf(clients)
		c.Dial, c.DialCAs = certificatesOf(dial)
		return c
	}
	return nil
}

func certificatesOf(files *certs.Files) (own, caCerts []*x509.Certificate) {
	if files == nil {
		return nil, nil
	}
	return files.Certificates()
}

// readNodeTLS reads the files for mutual TLS between nodes.  It returns nil if there are none.
func (f *serverFlags) readNodeTLS(log *slog.Logger) (*certs.Files, error) {
	if f.nodeCert == "" && f.nodeKey == "" && f.nodeCA == "" {
		return nil, nil
	}
	if f.nodeCert == "" || f.nodeKey == "" || f.nodeCA == "" {
		return nil, env.UsageError(errors.New("--node-cert, --node-key and --node-ca belong together"), "give all three or none")
	}
	if u, err := url.Parse(f.node.NodeURI); err != nil || u.Scheme == "" || u.String() != f.node.NodeURI {
		return nil, env.UsageError(fmt.Errorf("--node-uri is %q", f.node.NodeURI), "give a URI such as "+cluster.DefaultNodeURI)
	}
	files, err := env.TLSFiles("--node-cert, --node-key and --node-ca", certs.Options{
		Cert: f.nodeCert, Key: f.nodeKey, CA: f.nodeCA, Logger: log,
		CheckCert: func(c *x509.Certificate) error { return cluster.CheckNodeCertificate(c, f.node.NodeURI) },
	})
	if errors.Is(err, cluster.ErrNodeCertificate) {
		return nil, env.UsageError(err, "") // the error has its own hint
	}
	if err != nil {
		return nil, err
	}
	return files, nil
}

// configFlags names the flags behind the fields of a [server.Config] that its errors mention.
var configFlags = map[string]string{
	"DataDir": "--data-dir", "Name": "--name", "Expect": "--expect", "Join": "--join", "Profile": "--profile",
	"Host": "--host", "Port": "--port", "RaftPort": "--raft-port", "BroadcastPort": "--udp-port", "HTTP.Port": "--http-port",
	"Advertise": "--advertise", "RaftAdvertise": "--raft-advertise",
	"Secret": "--secret-file", "TLS": "--tls-cert and --tls-key", "TLSOptional": "--tls optional",
	"NodeTLS": "--node-cert, --node-key and --node-ca", "NodeTLSOptional": "--node-tls optional", "Insecure": "--insecure",
	"ACL": "--acl-file", "AuditLog": "--audit-log", "Route": "--route", "NoRouter": "--no-router", "Autoclean": "--autoclean",
	"Limits.MaxConnectionsPerClient": "--max-connections-per-client", "Limits.MaxRate": "--max-rate",
	"Limits.MaxMessageBytes": "--max-message-size", "QuorumWait": "--quorum-wait", "Trial": "--trial", "PeerService": "--peer-service",
}

func flagOf(field string) string { return cmp.Or(configFlags[field], field) }

// nodeError rewords an error of package server in terms of flags.  code is the exit code for a
// [server.ConfigError].
func nodeError(err error, code int) error {
	e, ok := errors.AsType[*server.ConfigError](err)
	if !ok {
		return env.DataError(err)
	}
	if bind := env.BindError(e.Err, flagOf(e.Field)); env.IsFailure(bind) {
		return bind
	}
	problem, hint := e.Explain(flagOf)
	return env.Fail(code, errors.New(problem), hint)
}
