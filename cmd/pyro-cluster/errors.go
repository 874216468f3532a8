package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/agents"
	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/replicate"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// The exit codes, which scripts rely on.
const (
	exitOK          = 0
	exitFailed      = 1 // the operation failed: a remote error, a port in use
	exitUsage       = 2
	exitUnreachable = 3 // no node answers, or there is no quorum
	exitNotFound    = 4 // no such name, group or node
	exitRefused     = 5 // permission, wrong cluster, removed node
	exitDamaged     = 6 // damaged data
	exitDuplicate   = 7 // another process runs this node
)

// failure is an error with its exit code and a hint.
type failure struct {
	code int
	err  error
	hint string // what to do; may be empty
}

func (f *failure) Error() string { return f.err.Error() }
func (f *failure) Unwrap() error { return f.err }

func usageError(err error, hint string) error { return &failure{exitUsage, err, hint} }

// failWith returns a function like usageError for another exit code.
func failWith(code int) func(err error, hint string) error {
	return func(err error, hint string) error { return &failure{code, err, hint} }
}

func isFailure(err error) bool {
	_, ok := errors.AsType[*failure](err)
	return ok
}

// printError writes err as one line and returns the exit code.
func printError(stderr io.Writer, err error) int {
	code, hint := classify(err)
	if status, ok := errors.AsType[exitStatus](err); ok {
		return int(status)
	}
	if code == exitOK {
		return code
	}
	line := "pyro-cluster: " + err.Error()
	if hint != "" {
		line += ": " + hint
	}
	fmt.Fprintln(stderr, oneLine(line))
	return code
}

// reworded is an error with another text.
type reworded struct {
	text string
	err  error
}

func (r reworded) Error() string { return r.text }
func (r reworded) Unwrap() error { return r.err }

// withoutPackageNames removes the names of Go packages from an error, since they mean nothing to
// users.  It keeps the message of a remote exception, which may come from an application.  It
// changes nothing if one of the command's arguments could be mistaken for a package name.
func withoutPackageNames(err error, args ...string) error {
	for _, arg := range args {
		if clause := arg + ": "; display.ErrorText(clause) != clause && (strings.Contains(arg, ": ") || strings.Contains(err.Error(), clause)) {
			return err
		}
	}
	text, remote := err.Error(), ""
	if e, ok := errors.AsType[*python.Exception](err); ok && e.Text() != "" {
		if i := strings.Index(text, e.Text()); i >= 0 {
			text, remote = text[:i], text[i:]
		}
	}
	return reworded{display.ErrorText(text) + remote, err}
}

// oneLine keeps untrusted text in an error, such as a remote message or a path, from adding lines or
// controlling the terminal.
func oneLine(s string) string {
	return escape.String(strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r == '\n' || r == '\r' }), "; "))
}

const (
	hintReach   = "check --ns, and that a quorum of the nodes runs"
	hintServers = "check that its servers run"
	hintRemove  = `keep its directory until "pyro-cluster cluster members" at the other nodes no longer lists it; then give it an empty --data-dir to join anew`
)

// codes maps the errors of the libraries to exit codes and hints.  The first match wins.
var codes = []struct {
	err  error
	code int
	hint string
}{
	{cluster.ErrNewerVersion, exitRefused, "leave it as it is, and use that version"},
	{cluster.ErrDamaged, exitDamaged, ""}, // the error has its own hint
	{backups.ErrUnusable, exitDamaged, "take another one"},
	{cluster.ErrNoNode, exitNotFound, "name the --data-dir of a node"},
	{cluster.ErrNotEmpty, exitFailed, "restore into another --data-dir"},
	{cluster.ErrDuplicate, exitDuplicate, ""},
	{cluster.ErrWrongCluster, exitRefused, "check --join and --data-dir"},
	{cluster.ErrRemoved, exitRefused, hintRemove},
	{cluster.ErrNameTaken, exitRefused, `choose another --name, or take the other node out with "pyro-cluster cluster remove"`},
	{cluster.ErrDiverged, exitFailed, ""},
	{cluster.ErrInUse, exitFailed, "stop the other process, or choose another --data-dir"},
	{naming.ErrUnknownName, exitNotFound, `see "pyro-cluster ns list"`},
	{naming.ErrUnknownNode, exitNotFound, `see "pyro-cluster cluster members"`},
	{naming.ErrAlreadyRegistered, exitFailed, "replace it with --force"},
	{naming.ErrLocked, exitRefused, `see "pyro-cluster ns locks"`},
	{naming.ErrOldNodes, exitFailed, ""},
	{naming.ErrDisagreement, exitFailed, "if that is on purpose, join with --new-contract, or set " + newContractVariable + "=1"},
	{events.ErrUnknownTopic, exitNotFound, `make it with "pyro-cluster events create"`},
	{events.ErrUnknownSubscription, exitNotFound, `see "pyro-cluster events info"`},
	{replicate.ErrUnknownObject, exitNotFound, `see "pyro-cluster replicate list"`},
	{agents.ErrUnknownAgent, exitNotFound, `see "pyro-cluster agent list"`},
	{events.ErrDiskFull, exitFailed, ""}, // the error has its own hint
	{cluster.ErrNoLeader, exitUnreachable, hintReach},
	{python.SecurityError, exitRefused, ""},
	{python.PermissionError, exitRefused, `see "pyro-cluster acl explain"`},
	{python.ConnectionClosedError, exitUnreachable, hintReach}, // how a node without a quorum answers
	{context.DeadlineExceeded, exitUnreachable, hintReach},
	{context.Canceled, exitFailed, ""},
}

// classify returns the exit code and the hint for an error.
func classify(err error) (code int, hint string) {
	if err == nil {
		return exitOK, ""
	}
	if f, ok := errors.AsType[*failure](err); ok {
		return f.code, f.hint
	}
	for _, c := range codes {
		if errors.Is(err, c.err) {
			return c.code, c.hint
		}
	}
	if _, ok := errors.AsType[*core.TransportError](err); ok {
		return exitUnreachable, hintReach
	}
	return exitFailed, ""
}

// classifyUnreachable returns the exit code and the hint for a server that refused the connection or
// could not be reached.  secretFlag names the flag for the server's secret.  down is the hint for an
// unreachable server.
func classifyUnreachable(err error, secretFlag, down string) (code int, hint string) {
	switch {
	case errors.Is(err, core.ErrAccessDenied):
		return exitRefused, "check " + secretFlag + ", --tls-cert and --tls-key"
	case errors.Is(err, core.ErrTLSRequired):
		return exitUnreachable, "say with --tls-ca whom to trust"
	case isExpiredServer(err):
		return exitUnreachable, "renew the certificate of that server, or check the clock of this machine"
	case isTLSError(err):
		return exitUnreachable, "check --tls-ca, --tls-cert and --tls-key"
	}
	return exitUnreachable, down
}

// unreachable returns the error for servers that refused the connection or could not be reached.
func unreachable(servers string, err error) error {
	err = rootCause(err)
	if isHandshakeFailure(err) {
		return fmt.Errorf("handshake with %s failed: %w", servers, err)
	}
	return fmt.Errorf("no answer from %s: %w", servers, err)
}

// isHandshakeFailure reports whether a server has answered, but the two ends disagree on TLS or
// credentials.
func isHandshakeFailure(err error) bool {
	return errors.Is(err, core.ErrAccessDenied) || errors.Is(err, core.ErrTLSRequired) || isTLSError(err)
}

// isExpiredServer reports whether the server has presented a certificate that is not valid now,
// which the client's TLS files cannot fix.  An expired CA does not count, because it may come from
// those files.
func isExpiredServer(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.Expired && !invalid.Cert.IsCA
}

// isTLSError reports whether a TLS handshake failed at either end.
func isTLSError(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, plain := errors.AsType[tls.RecordHeaderError](err)
	op, ok := errors.AsType[*net.OpError](err) // crypto/tls reports alerts in this form
	return untrusted || plain || (ok && (op.Op == "remote error" || op.Op == "local error"))
}

// namingError reduces a client's error to the name server's answer, or to the fact that no node
// answered.
func namingError(err error, nodes []string) error {
	call, ok := errors.AsType[*failover.CallError](err)
	if ok {
		if web := webServer(nodes); web != "" {
			return &failure{exitUnreachable, fmt.Errorf("no answer from %s: a web server is at %s", strings.Join(nodes, ","), web),
				"give the port for Pyro's protocol, 9090 by default"}
		}
		code, hint := classifyUnreachable(rootCause(call), "--secret-file", hintReach)
		if call.Outcome == core.CallUnknown && changes[call.Method] {
			hint += "; it may have been done all the same"
		}
		return &failure{code, unreachable(strings.Join(nodes, ","), call), hint}
	}
	if e, ok := errors.AsType[*python.Exception](err); ok && e.Is(python.NamingError) {
		code, hint := classify(err)
		return &failure{code, errors.New(e.Text()), hint}
	}
	return err
}

// changes are the name server's methods that change something.
var changes = map[string]bool{"register": true, "remove": true, "set_metadata": true, "join": true, "leave": true, "transfer": true}

// rootCause returns the error of the last server that was tried.
func rootCause(err error) error {
	if e, ok := errors.AsType[*core.TransportError](err); ok {
		return rootCause(e.Err) // a publisher that gave up wraps the error of its last attempt
	}
	if e, ok := errors.AsType[*python.Exception](err); ok {
		return errors.New(e.Text())
	}
	if e, ok := errors.AsType[*failover.CallError](err); ok {
		return e.Err
	}
	return err
}

// webServer returns the first address that speaks HTTP, such as a node's HTTP port.  Most web servers
// wait for more input after a Pyro message, so the user would see only a timeout.
func webServer(addresses []string) string {
	for _, a := range addresses {
		conn, err := net.DialTimeout("tcp", a, webProbeTimeout)
		if err != nil {
			continue
		}
		start := make([]byte, len("HTTP/"))
		err = conn.SetDeadline(time.Now().Add(webProbeTimeout))
		if err == nil {
			_, err = io.WriteString(conn, "HEAD / HTTP/1.0\r\n\r\n")
		}
		if err == nil {
			_, err = io.ReadFull(conn, start)
		}
		conn.Close()
		if err == nil && string(start) == "HTTP/" {
			return a
		}
	}
	return ""
}

// webProbeTimeout bounds each step of webServer's probe.
const webProbeTimeout = 300 * time.Millisecond
