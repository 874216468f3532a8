package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strconv"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/acl"
	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/namerules"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/listener"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/openfiles"
	"github.com/pyro-cluster/pyro-cluster/internal/node/authn"
	"github.com/pyro-cluster/pyro-cluster/internal/node/nodetrace"
	"github.com/pyro-cluster/pyro-cluster/internal/node/webauth"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// lookupTimeout bounds the DNS lookups of Host and Join in New.
const lookupTimeout = 10 * time.Second

// listen binds the ports for clients.
func (n *Node) listen() error {
	ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
	defer cancel()
	if err := n.checkReachable(ctx); err != nil {
		return err
	}
	files := openfiles.Current()
	n.fitConnections(files)
	if err := n.listenPyro(ctx, files); err != nil {
		return err
	}
	if n.cfg.BroadcastPort != 0 {
		var err error
		if n.udp, err = listenBroadcasts(ctx, n.cfg.Host, n.cfg.BroadcastPort); err != nil {
			return listenError(err, fieldBroadcastPort)
		}
	}
	if n.cfg.HTTP == nil {
		return nil
	}
	ln, err := n.listenTCP(ctx, hostPort(n.cfg.Host, n.cfg.HTTP.Port))
	if err != nil {
		return listenError(err, fieldHTTPPort)
	}
	n.httpAuth = webauth.New(webauth.Options{
		TLS:         n.serverTLS(),
		TLSOptional: n.cfg.TLSOptional,
		Policy:      n.policy,
		Refused:     n.auditUnauthenticated,
		LoginFailed: n.auditHTTPLogin,
		Port:        portOf(ln),
		Logger:      n.log,
	})
	n.http = n.httpAuth.Listen(files.Listener(ln, openfiles.HTTP, n.log))
	return nil
}

func (n *Node) listenPyro(ctx context.Context, files openfiles.Limit) error {
	ln, err := n.listenTCP(ctx, hostPort(n.cfg.Host, n.cfg.Port))
	if err != nil {
		return listenError(err, fieldPort)
	}
	n.spans = nodetrace.New(n.cfg.TracerProvider, n.cfg.Host, portOf(ln))
	var route acl.ForwardFunc
	if !n.cfg.NoRouter {
		route = func(ctx context.Context, v *core.Visitor) (core.Forwarder, error) {
			_, v.ServerToken = n.vouch(ctx)
			return n.router.Forward(ctx, v)
		}
	}
	limits := n.cfg.Limits
	n.daemon, err = core.NewDaemon(files.Listener(ln, openfiles.Client, n.log), core.DaemonOptions{
		Advertise:               advertised(n.cfg.Advertise, n.cfg.Host, portOf(ln)),
		TLS:                     n.serverTLS(),
		TLSOptional:             n.cfg.TLSOptional,
		ValidateHandshake:       acl.Direct(n.validateHandshake),
		Forward:                 n.spans.Forward(n.guard.Forward(n.policy.Forward(n.conductor.Forward(route)))),
		MaxConnections:          limits.MaxConnections,
		MaxConnectionsPerClient: limits.MaxConnectionsPerClient,
		MaxCallsPerClient:       limits.MaxCallsPerClient,
		MaxMemoryPerClient:      limits.MaxMemoryPerClient,
		MaxMessageBytes:         min(limits.MaxMessageBytes, maxClientBytes),
		MaxRate:                 limits.MaxRate,
		AcceptPickle:            n.cfg.AcceptPickle,
		PollTime:                cmp.Or(n.cfg.PollTime, -1), // zero disables it for a node
		Logger:                  n.log,
		Observer:                n.metrics.served,
	})
	if err != nil {
		ln.Close()
		return err
	}
	n.uri = n.daemon.URI(naming.ObjectID)
	return nil
}

// serverTLS returns a configuration that consults Config.TLS for each handshake, or nil.
func (n *Node) serverTLS() *tls.Config {
	if n.cfg.TLS == nil {
		return nil
	}
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return n.cfg.TLS(), nil },
	}
}

// fitConnections lowers MaxConnections to what the limit on open files allows.
func (n *Node) fitConnections(files openfiles.Limit) {
	wanted := n.cfg.Limits.MaxConnections
	fitting := files.Connections(wanted)
	// Many systems allow fewer than the default, and few clusters need that many.
	if fitting < wanted && (wanted != DefaultMaxConnections || fitting < 500) {
		n.log.Warn("the limit of open files (ulimit -n, LimitNOFILE) lowers --max-connections", "limit", int(files), "connections", fitting)
	}
	n.cfg.Limits.MaxConnections = fitting
}

// checkReachable refuses a Host that resolves to a loopback address while other nodes are on other
// machines.  The usual cause is the machine's own name, which the installers of Debian and Ubuntu map
// to 127.0.1.1 in /etc/hosts.
func (n *Node) checkReachable(ctx context.Context) error {
	address, local := listener.OnlyHere(ctx, n.cfg.Host)
	if !local || listener.IsLoopback(n.cfg.Host) {
		return nil
	}
	for _, a := range n.cfg.Join {
		host, _, _ := net.SplitHostPort(a) // Validate has checked the address
		if _, local := listener.OnlyHere(ctx, host); !local && !listener.IsLoopback(host) {
			return invalid(fieldHost, textf("%s %s is %s on this machine: nobody else can reach it", fieldHost, n.cfg.Host, address),
				textf("correct /etc/hosts, or give an address"))
		}
	}
	n.log.Warn("only programs of this machine can reach this node: its --host is a loopback address here", "host", n.cfg.Host, "address", address)
	return nil
}

// listenBroadcasts opens the UDP port for lookups.  A socket bound to a unicast address receives no
// broadcasts, so it is bound to the wildcard address, as in Pyro's own name server.  SO_REUSEADDR lets
// nodes with different addresses on one machine share the port.
func listenBroadcasts(ctx context.Context, host string, port int) (net.PacketConn, error) {
	if listener.IsLoopback(host) {
		return net.ListenPacket("udp", hostPort(host, port))
	}
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var refused error
		err := c.Control(func(fd uintptr) {
			refused = syscall.SetsockoptInt(socket(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)
		})
		return errors.Join(err, refused)
	}}
	return config.ListenPacket(ctx, "udp", hostPort("", port))
}

// listenError attributes a failure to listen to the field with the port.  Other errors are unchanged.
func listenError(err error, port field) error {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "listen" {
		return &ConfigError{Field: string(port), Err: err}
	}
	return err
}

func (n *Node) closeSockets() {
	if n.daemon != nil {
		n.daemon.Close()
	}
	if n.udp != nil {
		n.udp.Close()
	}
	if n.http != nil {
		n.http.Close()
	}
}

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

func portOf(ln net.Listener) int { return ln.Addr().(*net.TCPAddr).Port }

// advertised returns the host:port that others use.  override is empty, a host or host:port; host and
// port supply what it lacks.
func advertised(override, host string, port int) string {
	if override == "" {
		return hostPort(host, port)
	}
	if _, _, err := net.SplitHostPort(override); err == nil {
		return override
	}
	return hostPort(override, port)
}

// validateHandshake authenticates a client of the Pyro port, and records a failed login.
func (n *Node) validateHandshake(ctx context.Context, handshake any) (any, error) {
	authenticate := n.policy.WithServerTokens(n.daemon.URI, n.verifyToken)
	greeting, err := authenticate(ctx, handshake)
	if err == nil {
		return greeting, nil
	}
	onlyAsksForID := handshake == namerules.NodeIDRequest && !errors.Is(err, authn.ErrNoCertificate)
	if onlyAsksForID {
		return nil, namerules.NodeIDReply(n.ID())
	}
	caller, _ := acl.CallerFrom(ctx)
	n.auditFailedLogin("pyro", caller.String(), loginFault(err))
	return nil, err
}
