package nameserver

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/peeraddr"
)

// warnOfLocalAddress logs, at most once a second, that a caller on the network registers an address
// which other machines cannot reach.  Pyro's daemons have such an address by default.
func (s *Server) warnOfLocalAddress(ctx context.Context, name, address string) {
	info := core.CallInfoFrom(ctx)
	if info == nil {
		return
	}
	if peer, ok := info.Peer.(*net.TCPAddr); !ok || peeraddr.OverLoopback(peer.String(), servedcall.DialedAddr(ctx)) {
		return
	}
	if uri, err := python.ParseURI(address); err != nil || uri.Protocol != python.ProtocolObject || !isLocalHost(uri.Host) {
		return
	}
	if now := time.Now().Unix(); s.warned.Swap(now) == now {
		return
	}
	s.log.LogAttrs(ctx, slog.LevelWarn, "a server has registered an address that other machines cannot reach: "+
		"set PYRO_HOST to the name or address of its machine, or pass it to Daemon(host=...); in Go, listen there or set Advertise",
		slog.String("name", name), slog.String("uri", address), slog.String("client", info.Peer.String()))
}

// isLocalHost reports whether a host leads each caller to its own machine.
func isLocalHost(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.IsLoopback() || ip.IsUnspecified()
	}
	return strings.EqualFold(host, "localhost")
}
