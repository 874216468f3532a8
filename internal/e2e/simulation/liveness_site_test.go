package simulation

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/tcpdial"
	"github.com/pyro-cluster/pyro-cluster/internal/base/wait/deadline"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/simnet"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
	"github.com/pyro-cluster/pyro-cluster/server"
)

const (
	watchedObject = "watched"
	poolSize      = 8
)

// site is a cluster with two servers that have host names, in a network whose new connections can be made to fail.
type site struct {
	*testbed
	first, second *peer
	tls           *tls.Config // for both ends; nil without mTLS
	failures      sync.Map    // simnet.Path from a watcher to a peer → failure
	heal          func()      // ends the loss of all traffic; nil if there is none

	isSingleThreaded atomic.Bool // a peer answers new connections only between its calls
}

// peer is a watched server.
type peer struct {
	name, ip string
	uri      python.URI
	daemon   *core.Daemon
	life     context.Context

	state     atomic.Int64
	longCalls atomic.Int64 // calls that have started, and take some time
	events    atomic.Int64
	busyUntil atomic.Int64 // the end of its latest call, in nanoseconds since 1970
}

// watched is the object of a peer.
type watched struct{ p *peer }

func (w watched) Pause()               { <-w.p.life.Done() }
func (w watched) Who() string          { return w.p.name }
func (w watched) State() int64         { return w.p.state.Load() }
func (w watched) SetState(state int64) { w.p.state.Store(state) }

func (w watched) Work(seconds int) {
	if seconds > 0 {
		w.p.longCalls.Add(1)
	}
	duration := time.Duration(seconds) * time.Second
	w.p.busyUntil.Store(time.Now().Add(duration).UnixNano())
	deadline.Sleep(w.p.life, duration)
}

func (w watched) Ponder(seconds int) { w.Work(seconds) }

func (w watched) Event(event map[string]any) {
	seconds, _ := event["msg"].(int64)
	w.Work(int(seconds))
	w.p.events.Add(1)
}

func startSite(t *testing.T, dir string, nodes int, hasTLS bool) *site {
	s := &site{testbed: newTestbed(t, newDice(1), dir, nodes)}
	s.first = &peer{name: "first.test", ip: "127.0.5.1"}
	s.second = &peer{name: "second.test", ip: "127.0.5.2"}
	if hasTLS {
		s.tls = mutualTLS(t, s.first.name, s.second.name)
	}
	for _, m := range s.machines {
		m.wrapDial = func(connect tcpdial.Func) tcpdial.Func { return s.dialer(m.ip, connect) }
		m.configure = func(c *server.Config) {
			c.Profile, c.Autoclean = "", 3*time.Second
			if hasTLS {
				c.DialTLS = func() *tls.Config { return s.tls }
			}
		}
	}
	s.start()
	s.startPeer(s.first)
	s.startPeer(s.second)
	return s
}

// mutualTLS returns a configuration whose certificate is valid for the names, and for no address.
func mutualTLS(t *testing.T, names ...string) *tls.Config {
	ca := testcert.New(t, "liveness")
	certificate, err := tls.LoadX509KeyPair(ca.Issue(t, "liveness", names...))
	if err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: ca.Pool, ClientCAs: ca.Pool, ClientAuth: tls.RequireAndVerifyClientCert}
}

func (s *site) startPeer(p *peer) {
	p.life = s.t.Context()
	ln, err := s.net.Start(p.ip).Listen(p.life, fmt.Sprint(p.ip, ":", pyroPort))
	s.must("listen", err)
	p.daemon, err = core.NewDaemon(ln, core.DaemonOptions{Advertise: p.name, TLS: s.tls, MaxConnections: poolSize})
	s.must("new daemon", err)
	p.uri, err = p.daemon.Register(watchedObject, watched{p}, expose.Options{Contracts: map[string]expose.Contract{"who": expose.ReadOnly}})
	s.must("register", err)
	s.running.Go(func() { p.daemon.Serve(context.Background()) })
	s.t.Cleanup(func() { p.daemon.Close() })
}

func (s *site) peers() []*peer { return []*peer{s.first, s.second} }

// dialer returns the product's dialer for a host, with the site's DNS and failures beneath it.
func (s *site) dialer(from string, connect tcpdial.Func) tcpdial.Func {
	failureTo := func(ip string) failure {
		stored, _ := s.failures.Load(simnet.Path{From: from, To: ip})
		f, _ := stored.(failure)
		return f
	}
	var r tcpdial.Rotation
	r.Lookup = func(ctx context.Context, _, host string) ([]netip.Addr, error) {
		p := s.peers()[slices.IndexFunc(s.peers(), func(p *peer) bool { return p.name == host })]
		if f := failureTo(p.ip); f.isOfDNS() {
			return nil, f.lookup(ctx, host)
		}
		return []netip.Addr{netip.MustParseAddr(p.ip)}, nil
	}
	r.Connect = func(ctx context.Context, network, address string) (net.Conn, error) {
		ip, _, _ := net.SplitHostPort(address)
		if f := failureTo(ip); f.connect != nil {
			return f.connect(ctx, network, address)
		}
		if i := slices.IndexFunc(s.peers(), func(p *peer) bool { return p.ip == ip }); i >= 0 && s.isSingleThreaded.Load() {
			deadline.Sleep(ctx, time.Until(time.Unix(0, s.peers()[i].busyUntil.Load())))
		}
		return connect(ctx, network, address)
	}
	return r.Host
}

// proxyOptions returns the options with which a program on a host calls the peers.
func (s *site) proxyOptions(host string) core.ProxyOptions {
	return core.ProxyOptions{Dial: s.dialer(host, s.net.Start(host).Dial), TLS: s.tls}
}

// paths returns the paths from the nodes and the clients to some peers.
func (s *site) paths(to ...*peer) (paths []simnet.Path) {
	for _, p := range to {
		paths = append(paths, simnet.Path{From: clientHost, To: p.ip})
		for _, m := range s.machines {
			paths = append(paths, simnet.Path{From: m.ip, To: p.ip})
		}
	}
	return paths
}

// failNew makes the new connections on some paths fail.
func (s *site) failNew(f failure, paths []simnet.Path) {
	for _, path := range paths {
		s.failures.Store(path, f)
	}
}

func (s *site) leader() *machine {
	s.eventually("no node leads", func(context.Context) error {
		if !slices.ContainsFunc(s.machines, (*machine).leads) {
			return errors.New("none")
		}
		return nil
	})
	return s.machines[slices.IndexFunc(s.machines, (*machine).leads)]
}

// atNode returns a proxy for an object of a node, as a stock client has it.
func (s *site) atNode(m *machine, object string) *core.Proxy {
	uri := python.URI{Protocol: "PYRO", Object: object, Host: m.ip, Port: pyroPort}
	p := core.NewProxy(uri, core.ProxyOptions{Dial: s.config.Proxy.Dial, Plain: true})
	s.t.Cleanup(func() { p.Close() })
	return p
}

// fillPool takes all free connections of a peer.
func (s *site) fillPool(p *peer) {
	for range poolSize {
		holder := core.NewProxy(p.uri, s.proxyOptions("127.0.6.1"))
		s.t.Cleanup(func() { holder.Close() })
		go holder.Call(s.t.Context(), "pause", nil)
	}
	time.Sleep(100 * time.Millisecond)
}

// problems returns the problems in the cluster's status, one on each line.
func (s *site) problems() string {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	defer cancel()
	views, err := s.admin.Views(ctx)
	s.must("status", err)
	var text strings.Builder
	for _, c := range views[0].Conditions {
		if !c.Warning {
			fmt.Fprintf(&text, "%s: %s. %s\n", c.Kind, c.What, c.Do)
		}
	}
	return text.String()
}
