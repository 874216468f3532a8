package naming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/client/nodelist"
	"github.com/pyro-cluster/pyro-cluster/naming/internal/protocol"
)

const (
	broadcastTries   = 3
	broadcastTimeout = 700 * time.Millisecond
	answerTimeout    = 500 * time.Millisecond
)

// Locate finds a name server as Pyro5's locate_ns does (Pyro5 docs, "Name Server"), and returns a
// client that has reached it.
//
// If nodes are given, only they are tried, and otherwise only those of PCLUSTER_NS.  Locate reads no context and no
// credentials: Connect in the root package does.  Without that variable, Pyro5's variables decide.  Locate
// first tries PYRO_NS_HOST (localhost) at PYRO_NS_PORT (9090) if that is this machine.  Then it
// broadcasts to PYRO_BROADCAST_ADDRS (<broadcast>,0.0.0.0) at PYRO_NS_BCPORT (9091), three times
// with a timeout of 700 ms.  Last it tries PYRO_NS_HOST wherever that is.  It asks the node that it
// finds for the other nodes, so that the client can fail over.  It uses such an address only after
// a node of the same cluster has answered there.
//
// The error is [ErrNoNameServer], joined with the last node's error.
func Locate(ctx context.Context, nodes []string, opts ClientOptions) (*Client, error) {
	if len(nodes) > 0 {
		return connect(ctx, nodes, opts)
	}
	if list := strings.TrimRight(os.Getenv(nodelist.Variable), "\r\n"); list != "" {
		nodes, err := nodelist.Split(list)
		if err == nil {
			_, err = nodeURIs(nodes)
		}
		if err != nil {
			return nil, fmt.Errorf("naming: %s is %q: %w", nodelist.Variable, list, err)
		}
		return connect(ctx, nodes, opts)
	}
	env, err := readEnvironment(os.Getenv)
	if err != nil {
		return nil, err
	}
	return env.locate(ctx, opts)
}

// connect returns a client of these nodes if one answers.
func connect(ctx context.Context, nodes []string, opts ClientOptions) (*Client, error) {
	c, err := NewClient(nodes, opts)
	if err != nil {
		return nil, err
	}
	if err := c.Ping(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("%w at %s: %w", ErrNoNameServer, strings.Join(nodes, ", "), err), c.Close())
	}
	return c, nil
}

// environment is the part of Pyro5's configuration that locates name servers.
type environment struct {
	host          string
	port          int
	broadcast     []string
	broadcastPort int
}

func readEnvironment(get func(string) string) (environment, error) {
	env := environment{host: cmp.Or(textfile.Trim(get("PYRO_NS_HOST")), "localhost")}
	var err1, err2 error
	env.port, err1 = portVariable(get, "PYRO_NS_PORT", python.DefaultPort)
	env.broadcastPort, err2 = portVariable(get, "PYRO_NS_BCPORT", python.DefaultPort+1)
	for address := range strings.SplitSeq(cmp.Or(get("PYRO_BROADCAST_ADDRS"), "<broadcast>,0.0.0.0"), ",") {
		address = strings.TrimSpace(address)
		switch address {
		case "":
		case "<broadcast>":
			env.broadcast = append(env.broadcast, net.IPv4bcast.String())
		default:
			env.broadcast = append(env.broadcast, address)
		}
	}
	return env, errors.Join(err1, err2)
}

func portVariable(get func(string) string, name string, standard int) (int, error) {
	text := textfile.Trim(get(name))
	if text == "" {
		return standard, nil
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return 0, fmt.Errorf("naming: %s is %q, want a port", name, text)
	}
	return int(port), nil
}

func (e environment) locate(ctx context.Context, opts ClientOptions) (*Client, error) {
	for _, host := range e.localHosts() {
		node := hostPort(host, e.port)
		if isNameServer(ctx, node, opts) {
			return connectAll(ctx, node, opts)
		}
	}
	if found, ok := e.discover(ctx); ok {
		return connectAll(ctx, found, opts)
	}
	return connectAll(ctx, hostPort(e.host, e.port), opts)
}

func hostPort(host string, port int) string {
	return net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(port))
}

// localHosts returns the hosts to try before broadcasting.  Debian and its relatives resolve their
// own host name to 127.0.1.1.
func (e environment) localHosts() []string {
	switch {
	case e.host == "localhost", strings.HasPrefix(e.host, "127.") && e.host != debianHostAddress:
		return []string{e.host, debianHostAddress}
	case e.isLocal():
		return []string{e.host}
	}
	return nil
}

const debianHostAddress = "127.0.1.1"

// isNameServer pings the name server at an address once.
func isNameServer(ctx context.Context, node string, opts ClientOptions) bool {
	uri, err := nodeURI(node)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	p := core.NewProxy(uri, opts.withDefaults().Proxy)
	defer p.Close()
	return p.Ping(ctx) == nil
}

func (e environment) isLocal() bool {
	return e.host == "localhost" || e.host == "::1" || strings.HasPrefix(e.host, "127.")
}

// discover broadcasts Pyro's request and returns the address in the first valid reply.
func (e environment) discover(ctx context.Context) (node string, ok bool) {
	var dialer net.ListenConfig
	conn, err := dialer.ListenPacket(ctx, "udp", ":0")
	if err != nil {
		return "", false
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	for range broadcastTries {
		if ctx.Err() != nil {
			return "", false
		}
		if !e.send(ctx, conn) {
			return "", false
		}
		if node, ok := receive(conn, time.Now().Add(broadcastTimeout)); ok {
			return node, true
		}
	}
	return "", false
}

// send sends the request to every broadcast address, and reports whether any send succeeded.
func (e environment) send(ctx context.Context, conn net.PacketConn) (sent bool) {
	for _, host := range e.broadcast {
		ips, err := net.DefaultResolver.LookupIPAddr(ctx, strings.Trim(host, "[]"))
		if err != nil || len(ips) == 0 {
			continue
		}
		to := &net.UDPAddr{IP: ips[0].IP, Zone: ips[0].Zone, Port: e.broadcastPort}
		if _, err := conn.WriteTo([]byte(protocol.BroadcastRequest), to); err == nil {
			sent = true
		}
	}
	return sent
}

func receive(conn net.PacketConn, deadline time.Time) (node string, ok bool) {
	if err := conn.SetReadDeadline(deadline); err != nil {
		return "", false
	}
	buf := make([]byte, protocol.MaxBroadcastReply)
	for {
		n, _, err := conn.ReadFrom(buf)
		if err != nil {
			return "", false
		}
		uri, err := python.ParseURI(string(buf[:n]))
		if err == nil && uri.Protocol == "PYRO" && uri.Object == ObjectID && uri.Socket == "" {
			return protocol.Location(uri), true
		}
	}
}

// connectAll returns a client of the node and, if it belongs to a cluster, of all its nodes.
func connectAll(ctx context.Context, node string, opts ClientOptions) (*Client, error) {
	return connect(ctx, append([]string{node}, peers(ctx, node, opts)...), opts)
}

// peers returns the addresses of the other nodes that prove to be in a node's cluster.  The client
// learns later of those that do not answer in time.  A stock name server has none.
func peers(ctx context.Context, node string, opts ClientOptions) (addresses []string) {
	uri, err := nodeURI(node)
	if err != nil {
		return nil
	}
	for _, peer := range nodelist.Peers(ctx, uri, opts.withDefaults().Proxy) {
		addresses = append(addresses, protocol.Location(peer))
	}
	return addresses
}
