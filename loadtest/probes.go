package loadtest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/servedcall"
)

// prober asks spawned processes whether they serve.  The zero value does so without TLS.
type prober struct {
	proxy core.ProxyOptions // for the run's own requests to nodes and servers
	https *tls.Config       // for the URLs of --ready
}

// answering returns the ready or excused members that answer now.  The nodes still list a killed member
// until its lease runs out.
func (p prober) answering(ctx context.Context, members []failover.Member, excused []python.URI) []python.URI {
	return selectMembers(ctx, members, func(ctx context.Context, m failover.Member) bool {
		return (m.Alive || slices.Contains(excused, m.URI)) && p.answers(ctx, m.URI)
	})
}

// stillAnswering probes servers again, and returns those that answer.
func (p prober) stillAnswering(ctx context.Context, servers []python.URI) []python.URI {
	members := make([]failover.Member, len(servers))
	for i, server := range servers {
		members[i] = failover.Member{URI: server, Alive: true}
	}
	return p.answering(ctx, members, nil)
}

// answers reports whether a server answers a handshake, if only with a refusal.
func (p prober) answers(ctx context.Context, uri python.URI) bool {
	opts := p.proxy
	opts.ConnectAnnotations = core.Annotations{servedcall.ProbeAnnotation: {}}
	proxy := core.NewProxy(uri, opts)
	defer proxy.Close()
	_, err := proxy.Metadata(ctx)
	_, refused := errors.AsType[*python.Exception](err)
	return err == nil || refused
}

// existing returns the members whose processes exist, even if they are paused.  Unlike listening it sends a
// handshake, since a stock server of the type multiplex serves nobody while it waits for one.
func (p prober) existing(ctx context.Context, members []failover.Member) []python.URI {
	return selectMembers(ctx, members, func(ctx context.Context, m failover.Member) bool {
		silentFrom := time.Now().Add(closeTimeout)
		ctx, cancel := context.WithDeadline(ctx, silentFrom)
		defer cancel()
		return p.answers(ctx, m.URI) || !time.Now().Before(silentFrom)
	})
}

// closeTimeout is how long a port forwarder whose server is gone may take to close a connection.
const closeTimeout = 100 * time.Millisecond

// listening returns the members that accept a connection, and keep it open.  A port forwarder whose server
// is gone closes it at once.
func listening(ctx context.Context, members []failover.Member) []python.URI {
	return selectMembers(ctx, members, func(ctx context.Context, m failover.Member) bool {
		network, address := m.URI.Address()
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		if err != nil {
			return false
		}
		defer conn.Close()
		_ = conn.SetReadDeadline(time.Now().Add(closeTimeout))
		_, err = conn.Read(make([]byte, 1))
		return errors.Is(err, os.ErrDeadlineExceeded)
	})
}

// selectMembers probes all members at once, and returns those that pass.
func selectMembers(ctx context.Context, members []failover.Member, probe func(context.Context, failover.Member) bool) []python.URI {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	uris := make([]python.URI, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			if probe(ctx, m) {
				uris[i] = m.URI
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(uris, func(uri python.URI) bool { return uri == python.URI{} })
}

// askPort returns nil if a TCP address accepts a connection.
func askPort(ctx context.Context, address string) error {
	dialer := net.Dialer{Timeout: probeTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return conn.Close()
}

const tcpPrefix = "tcp://"

// askURL returns nil if a GET succeeds, or for tcp:// a connection.  A redirect counts as success, as
// in a probe of Kubernetes.
func (p prober) askURL(ctx context.Context, url string) error {
	address, isTCP := strings.CutPrefix(url, tcpPrefix)
	if isTCP {
		return askPort(ctx, strings.TrimSuffix(address, "/"))
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	response, err := (&http.Transport{DisableKeepAlives: true, TLSClientConfig: p.https}).RoundTrip(request)
	if err != nil {
		return fmt.Errorf("%s: %w", url, err)
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("%s: %s", url, response.Status)
	}
	return nil
}
