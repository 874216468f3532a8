package env

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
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
	"github.com/pyro-cluster/pyro-cluster/internal/client/settings"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// The exit codes, which scripts rely on.
const (
	ExitOK          = 0
	ExitFailed      = 1 // the operation failed: a remote error, a port in use
	ExitUsage       = 2
	ExitUnreachable = 3 // no node answers, or there is no quorum
	ExitNotFound    = 4 // no such name, group or node
	ExitRefused     = 5 // permission, wrong cluster, removed node
	ExitDamaged     = 6 // damaged data
	ExitDuplicate   = 7 // another process runs this node
)

// Failure is an error with its exit code and a hint.
type Failure struct {
	Code int
	Err  error
	Hint string // what to do; may be empty
}

func (f *Failure) Error() string { return f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }

// Fail returns an error that ends the program with code.  The hint says what to do, and may be empty.
func Fail(code int, err error, hint string) error { return &Failure{code, err, hint} }

// UsageError is [Fail] for a wrong command line.
func UsageError(err error, hint string) error { return Fail(ExitUsage, err, hint) }

// SettingsError gives an error of package settings its exit code.  It returns other errors as they are.
func SettingsError(err error) error {
	e, ok := errors.AsType[*settings.Error](err)
	if !ok {
		return err
	}
	codes := map[settings.Kind]int{settings.Invalid: ExitUsage, settings.Damaged: ExitDamaged, settings.NotFound: ExitNotFound}
	return Fail(codes[e.Kind], e.Err, e.Hint)
}

// IsFailure reports whether err already has its exit code.
func IsFailure(err error) bool {
	_, ok := errors.AsType[*Failure](err)
	return ok
}

// PrintError writes err as one line and returns the exit code.
func PrintError(stderr io.Writer, err error) int {
	code, hint := Classify(err)
	if status, ok := errors.AsType[ExitStatus](err); ok {
		return int(status)
	}
	if code == ExitOK {
		return code
	}
	line := "pyro-cluster: " + err.Error()
	if hint != "" {
		line += ": " + hint
	}
	fmt.Fprintln(stderr, OneLine(line))
	return code
}

// reworded is an error with another text.
type reworded struct {
	text string
	err  error
}

func (r reworded) Error() string { return r.text }
func (r reworded) Unwrap() error { return r.err }

// WithoutPackageNames removes the names of Go packages from an error, since they mean nothing to
// users.  It keeps the message of a remote exception, which may come from an application.  It
// changes nothing if one of the command's arguments could be mistaken for a package name.
func WithoutPackageNames(err error, args ...string) error {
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

// OneLine keeps untrusted text in an error, such as a remote message or a path, from adding lines or
// controlling the terminal.
func OneLine(s string) string {
	return escape.String(strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r == '\n' || r == '\r' }), "; "))
}

const (
	hintReach  = "check --ns, and that a quorum of the nodes runs"
	hintRemove = `keep its directory until "pyro-cluster cluster members" at the other nodes no longer lists it; then give it an empty --data-dir to join anew`
)

// HintServers is the hint for an object whose servers cannot be reached.
const HintServers = "check that its servers run"

// codes maps the errors of the libraries to exit codes and hints.  The first match wins.
var codes = []struct {
	err  error
	code int
	hint string
}{
	{cluster.ErrNewerVersion, ExitRefused, "leave it as it is, and use that version"},
	{cluster.ErrDamaged, ExitDamaged, ""}, // the error has its own hint
	{backups.ErrUnusable, ExitDamaged, "take another one"},
	{cluster.ErrNoNode, ExitNotFound, "name the --data-dir of a node"},
	{cluster.ErrNotEmpty, ExitFailed, "restore into another --data-dir"},
	{cluster.ErrDuplicate, ExitDuplicate, ""},
	{cluster.ErrWrongCluster, ExitRefused, "check --join and --data-dir"},
	{cluster.ErrRemoved, ExitRefused, hintRemove},
	{cluster.ErrNameTaken, ExitRefused, `choose another --name, or take the other node out with "pyro-cluster cluster remove"`},
	{cluster.ErrDiverged, ExitFailed, ""},
	{cluster.ErrInUse, ExitFailed, "stop the other process, or choose another --data-dir"},
	{naming.ErrUnknownName, ExitNotFound, `see "pyro-cluster ns list"`},
	{naming.ErrUnknownNode, ExitNotFound, `see "pyro-cluster cluster members"`},
	{naming.ErrAlreadyRegistered, ExitFailed, "replace it with --force"},
	{naming.ErrLocked, ExitRefused, `see "pyro-cluster ns locks"`},
	{naming.ErrOldNodes, ExitFailed, ""},
	{naming.ErrDisagreement, ExitFailed, "if that is on purpose, join with --new-contract, or set " + NewContractVariable + "=1"},
	{events.ErrUnknownTopic, ExitNotFound, `make it with "pyro-cluster events create"`},
	{events.ErrUnknownSubscription, ExitNotFound, `see "pyro-cluster events info"`},
	{agents.ErrUnknownAgent, ExitNotFound, `see "pyro-cluster agent list"`},
	{events.ErrDiskFull, ExitFailed, ""}, // the error has its own hint
	{cluster.ErrNoLeader, ExitUnreachable, hintReach},
	{python.SecurityError, ExitRefused, ""},
	{python.PermissionError, ExitRefused, `see "pyro-cluster acl explain"`},
	{python.ConnectionClosedError, ExitUnreachable, hintReach}, // how a node without a quorum answers
	{context.DeadlineExceeded, ExitUnreachable, hintReach},
	{context.Canceled, ExitFailed, ""},
}

// Classify returns the exit code and the hint for an error.
func Classify(err error) (code int, hint string) {
	if err == nil {
		return ExitOK, ""
	}
	if f, ok := errors.AsType[*Failure](err); ok {
		return f.Code, f.Hint
	}
	for _, c := range codes {
		if errors.Is(err, c.err) {
			return c.code, c.hint
		}
	}
	if _, ok := errors.AsType[*core.TransportError](err); ok {
		return ExitUnreachable, hintReach
	}
	return ExitFailed, ""
}

// ClassifyUnreachable returns the exit code and the hint for a server that refused the connection or
// could not be reached.  secretFlag names the flag for the server's secret.  down is the hint for an
// unreachable server.
func ClassifyUnreachable(err error, secretFlag, down string) (code int, hint string) {
	switch {
	case errors.Is(err, core.ErrAccessDenied):
		return ExitRefused, "check " + secretFlag + ", --tls-cert and --tls-key"
	case errors.Is(err, core.ErrTLSRequired):
		return ExitUnreachable, "say with --tls-ca whom to trust"
	case isExpiredServer(err):
		return ExitUnreachable, "renew the certificate of that server, or check the clock of this machine"
	case isTLSError(err):
		return ExitUnreachable, "check --tls-ca, --tls-cert and --tls-key"
	}
	return ExitUnreachable, down
}

// Unreachable returns the error for servers that refused the connection or could not be reached.
func Unreachable(servers string, err error) error {
	err = RootCause(err)
	if IsHandshakeFailure(err) {
		return fmt.Errorf("handshake with %s failed: %w", servers, err)
	}
	return fmt.Errorf("no answer from %s: %w", servers, err)
}

// IsHandshakeFailure reports whether a server has answered, but the two ends disagree on TLS or
// credentials.
func IsHandshakeFailure(err error) bool {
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

// NamingError reduces a client's error to the name server's answer, or to the fact that no node
// answered.
func NamingError(err error, nodes []string) error {
	call, ok := errors.AsType[*failover.CallError](err)
	if ok {
		if web := webServer(nodes); web != "" {
			return Fail(ExitUnreachable, fmt.Errorf("no answer from %s: a web server is at %s", strings.Join(nodes, ","), web),
				"give the port for Pyro's protocol, 9090 by default")
		}
		code, hint := ClassifyUnreachable(RootCause(call), "--secret-file", hintReach)
		if call.Outcome == core.CallUnknown && changes[call.Method] {
			hint += "; it may have been done all the same"
		}
		return Fail(code, Unreachable(strings.Join(nodes, ","), call), hint)
	}
	if e, ok := errors.AsType[*python.Exception](err); ok && e.Is(python.NamingError) {
		code, hint := Classify(err)
		return Fail(code, errors.New(e.Text()), hint)
	}
	return err
}

// changes are the name server's methods that change something.
var changes = map[string]bool{"register": true, "remove": true, "set_metadata": true, "join": true, "leave": true, "transfer": true}

// RootCause returns the error of the last server that was tried.
func RootCause(err error) error {
	if e, ok := errors.AsType[*core.TransportError](err); ok {
		return RootCause(e.Err) // a publisher that gave up wraps the error of its last attempt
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

// IsUnanswered reports whether no server answered a call.
func IsUnanswered(err error) bool {
	if _, ok := errors.AsType[*failover.CallError](err); ok {
		return true
	}
	_, ok := errors.AsType[*core.TransportError](err)
	return ok
}

// FileError adds a hint to the error of a file that cannot be read or written.
func FileError(err error) error {
	if path, ok := errors.AsType[*fs.PathError](err); ok && !IsFailure(err) {
		return Fail(ExitFailed, path, "check the file's name, and what you may do there")
	}
	return err
}

// ExitStatus is an exit code that is passed on without a message.
type ExitStatus int

func (s ExitStatus) Error() string { return fmt.Sprintf("exit code %d", int(s)) }
