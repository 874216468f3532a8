// Package top has the command "top", which shows what a cluster is doing, as top(1) does for a
// machine.
package top

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

const long = `top polls the metrics of all nodes every second, and shows the activity since the previous poll: the load on each server, and which methods are called most,
take longest or fail.  Calls are summed over all servers.  RUNNING is the average number of calls in flight.

A node counts the calls that it serves or forwards.  Calls that go directly to an object server are counted by that server; if it serves metrics, add it
with --target.  Group members that use pc.serve or naming.Serve report their calls to the nodes, and their rows cover the last 30 seconds.

With --clients, or the u key, each row is a client of the nodes.  A client is identified by the name in its handshake or certificate, or else by its host.  This view
requires permission to look up all names.

Press c, t, f, r or b to sort by calls, time, failures, running calls or bytes.  Press o to show objects instead of methods, u to show clients, w to include
long-polling calls such as watches, and q to quit.  With --once or -o json, or without a terminal, top prints once and exits.`

// Command returns the command "top".
func Command(e *env.Env) *cobra.Command {
	t := &top{env: e}
	sort := string(byCalls)
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show the busiest objects and the slowest methods, live",
		Long:  long,
		Example: `  pyro-cluster top
  pyro-cluster top --target bank1:8080,bank2:8080 --sort time
  pyro-cluster top -o json | jq '.methods[0]'`,
		Args: env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if t.every < 100*time.Millisecond {
				return env.UsageError(fmt.Errorf("--every is %v", t.every), "give a time of at least 100ms")
			}
			t.show.sort = order(sort)
			return t.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	words := make([]string, len(orders))
	for i, o := range orders {
		words[i] = string(o)
	}
	flags := cmd.Flags()
	flags.StringSliceVar(&t.targets, "target", nil, "additional servers to read metrics from, as `host:port,...` or URLs")
	flags.DurationVar(&t.every, "every", time.Second, "refresh interval")
	flags.BoolVar(&t.once, "once", false, "print the table once, and exit")
	flags.BoolVar(&t.show.byObject, "objects", false, "show one row per object instead of one per method")
	flags.BoolVar(&t.show.byClient, "clients", false, "show the nodes' clients instead of methods")
	flags.Var(env.Choice(&sort, words...), "sort", "column to sort the rows by")
	return env.Without(cmd, "timeout")
}

type top struct {
	env     *env.Env
	targets []string
	every   time.Duration
	once    bool
	show    options
}

func (t *top) run(ctx context.Context, out io.Writer) error {
	names, err := t.env.Client()
	if err != nil {
		return err
	}
	defer names.Close()
	transport := http.DefaultTransport.(*http.Transport).Clone()
	defer transport.CloseIdleConnections()
	l := &poller{names: names, http: &http.Client{Transport: transport}, targets: t.targets, found: make(chan []server, 1)}
	if l.proxy, err = t.env.NodeProxy(); err != nil {
		return err
	}
	defer l.finding.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !t.once && !t.env.IsJSON() {
		if f, ok := escape.Raw(out).(*os.File); ok {
			if s, err := openScreen(f); err == nil {
				return t.live(ctx, l, s)
			}
		}
	}
	before, err := l.look(ctx)
	if err != nil {
		return t.env.ViewsError(err)
	}
	select {
	case <-time.After(t.every):
	case <-ctx.Done():
		return nil
	}
	now, err := l.look(ctx)
	if err != nil {
		return t.env.ViewsError(err)
	}
	p := compare(before, now, t.show)
	return t.env.Print(out, p, func(w io.Writer) { fmt.Fprintln(w, strings.Join(p.lines(size{}, t.show), "\n")) })
}

// live refreshes the screen until the user quits.
func (t *top) live(ctx context.Context, l *poller, s *screen) error {
	defer s.close()
	ctx, cancel := context.WithCancel(ctx)
	var looking sync.WaitGroup
	defer looking.Wait()
	defer cancel()
	looks := make(chan []looked) // unbuffered, so that no poll is dropped or goes stale in a queue
	looking.Go(func() {
		tick := time.NewTicker(t.every)
		defer tick.Stop()
		for {
			all, err := l.look(ctx)
			if err != nil {
				all = []looked{{name: "nodes", err: err}}
			}
			select {
			case looks <- all:
			case <-ctx.Done():
				return
			}
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
	})
	var before, now []looked
	for {
		select {
		case all := <-looks:
			before, now = now, all
		case key, open := <-s.keys:
			if !open || !t.show.press(key) {
				return nil
			}
		case <-ctx.Done():
			return nil
		}
		p := compare(before, now, t.show)
		s.draw(func(room size) []string { return p.lines(room, t.show) })
	}
}

// press handles a key.  It returns false to quit.
func (o *options) press(key byte) bool {
	switch key {
	case 'q', 'Q', 3, 4: // 3 and 4 are Ctrl-C and Ctrl-D, which raw mode delivers as bytes
		return false
	case 'o':
		o.byObject = !o.byObject
	case 'u':
		o.byClient = !o.byClient
	case 'w':
		o.waiting = !o.waiting
	}
	if i := slices.IndexFunc(orders, func(o order) bool { return o[0] == key }); i >= 0 {
		o.sort = orders[i]
	}
	return true
}

// server is a program whose metrics are read.
type server struct {
	name, address, role string
	pyro                string // address for calls; empty if it is no node
}

// isSame compares both addresses, since nodes without an HTTP port differ only in the other one.
func (s server) isSame(other server) bool { return s.address == other.address && s.pyro == other.pyro }

const (
	findTimeout   = 3 * time.Second // limit for listing the nodes; a node waits 2 s for an unresponsive peer
	scrapeTimeout = 2 * time.Second
)

// poller polls all servers.  It is not safe for concurrent use.
type poller struct {
	names   *naming.Client
	http    *http.Client
	proxy   core.ProxyOptions // has the credentials for the nodes
	targets []string

	nodes   []server // the latest known nodes
	found   chan []server
	finding sync.WaitGroup // the goroutine that refreshes nodes; it ends with the context
	asking  bool           // a refresh was started, and its result is not taken yet
}

// look polls all servers concurrently.  It fails only if there are none.
func (l *poller) look(ctx context.Context) ([]looked, error) {
	if err := l.findNodes(ctx); err != nil && len(l.targets) == 0 {
		return nil, err
	}
	servers := slices.Clone(l.nodes)
	for _, t := range l.targets {
		servers = append(servers, server{address: t, role: "target"})
	}
	ctx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	all := make([]looked, len(servers))
	var asking sync.WaitGroup
	for i, s := range servers {
		asking.Go(func() {
			all[i].server = s
			if s.pyro != "" {
				all[i].clients, all[i].clientsErr = l.names.Clients(ctx, s.pyro)
			}
			all[i].scraped, all[i].err = l.scrape(ctx, s)
		})
	}
	if len(l.nodes) > 0 {
		all[0].members, all[0].membersErr = l.names.MemberStats(ctx, "")
	}
	asking.Wait()
	return all, nil
}

// findNodes waits for the list of nodes only the first time.  Later it refreshes the list in the
// background, so that an unresponsive node does not delay the figures.
func (l *poller) findNodes(ctx context.Context) error {
	if l.nodes == nil {
		var err error
		l.nodes, err = l.ask(ctx)
		return err
	}
	select {
	case l.nodes = <-l.found:
		l.asking = false
	default:
	}
	if !l.asking {
		l.asking = true
		known := l.nodes
		l.finding.Go(func() {
			if nodes, err := l.ask(ctx); err == nil {
				known = nodes
			}
			l.found <- known
		})
	}
	return nil
}

// ask returns the nodes of the cluster.  It needs no quorum.
func (l *poller) ask(ctx context.Context) ([]server, error) {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	views, err := l.names.Views(ctx)
	if err != nil {
		return nil, err
	}
	var nodes []server
	for _, n := range diagnosis.Merge(views) {
		nodes = append(nodes, server{cmp.Or(n.Name, n.PyroAddress), n.HTTPAddress, n.Role, n.PyroAddress})
	}
	return nodes, nil
}
