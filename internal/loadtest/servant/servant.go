// Package servant is the object that the workloads of a load test call, in Go and, as a script for
// stock Pyro5, in Python.
//
// Its methods are
//
//	add(a, b)             the sum of two numbers
//	echo(value)           the value unchanged
//	oneway(value)         nothing, and nobody waits for it
//	who()                 the id of the member
//	ledger(offset, size)  a part of its ledger file, at most 1 MiB; there only if it has a ledger, as the metadata shows
//
// The first three are the workloads: each writes the correlation id of the call to the ledger and
// then runs; see [NotRun] for when it cannot write.  (The calls of a batch share one id, so they
// look like one call that ran several times.) No method declares a contract, so the caller decides
// what may be sent again; with [Options].Answers, add and echo are [expose.Once].
package servant

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"net"
	"strconv"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Object is the id of the object on its daemon.
const Object = "loadtest"

// Options configure a servant.
type Options struct {
	Nodes     []string // host:port of each name server node; if empty, the servant is not registered
	Group     string   // group to join; if empty, the servant is not registered
	Member    string   // member id; empty generates one
	Host      string   // host to bind; empty means localhost
	Port      int      // 0 picks one
	Advertise string   // host:port for clients, if it differs from the bound address
	Ledger    string   // file to which the ids of calls are written before they run; empty: none
	// Ledgers are the ledger files of all members, if they run on this machine.  Each member can
	// then look up the outcome of the others' calls.
	Ledgers []string
	// Answers is the directory of the reply cache.  If it is set, add and echo have the contract
	// once, and otherwise plain.
	Answers string

	TLS   *tls.Config       // server configuration; nil means plain TCP
	Names core.ProxyOptions // options for the connections to the name server

	Intercept func(ctx context.Context, member string, run func(ctx context.Context) error) error // see [expose.Options]
}

// goodbyeTimeout bounds leaving the group and finishing the calls in flight.
const goodbyeTimeout = 5 * time.Second

// Serve serves until ctx ends, then leaves the group and drains, which takes at most 5 s.  ready,
// if not nil, receives the URI once the servant accepts calls.
//
// It fails if the ledger cannot be opened, the port is taken, no name server answers for 10 s, or
// the member cannot leave the group.  The end of ctx is not an error.  A servant that was killed
// rejoins under its Member with its new address.
func Serve(ctx context.Context, opts Options, ready func(python.URI)) (err error) {
	opts.Member = cmp.Or(opts.Member, "loadtest-"+rand.Text()[:8])
	o, err := newObject(opts.Member, opts.Ledger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, o.close()) }()
	d, err := core.Listen(net.JoinHostPort(cmp.Or(opts.Host, "localhost"), strconv.Itoa(opts.Port)), core.DaemonOptions{
		Advertise: opts.Advertise, TLS: opts.TLS, Answers: core.AnswerOptions{Dir: opts.Answers},
	})
	if err != nil {
		return err
	}
	defer d.Close()
	described := o.servant()
	exposed := expose.Options{Intercept: opts.Intercept}
	if opts.Answers != "" {
		for i := range 2 { // add and echo
			described.Methods[i].Contract = expose.Once
		}
		if opts.Ledger != "" && len(opts.Ledgers) > 0 {
			o.peers, exposed.Outcome = opts.Ledgers, o.outcome
		}
	}
	uri, err := d.Register(Object, described, exposed)
	if err != nil {
		return err
	}
	m, err := newMembership(opts)
	if err != nil {
		return err
	}
	defer m.close()
	return serve(ctx, d, m, uri, ready)
}

func serve(ctx context.Context, d *core.Daemon, m *membership, uri python.URI, ready func(python.URI)) error {
	var serveErr error
	served := make(chan struct{})
	go func() {
		defer close(served)
		serveErr = d.Serve(context.WithoutCancel(ctx)) // calls in flight are finished after ctx's end
	}()
	err := m.join(ctx, uri)
	if err == nil {
		if ready != nil {
			ready(uri)
		}
		select {
		case <-ctx.Done():
		case <-served:
		}
	}
	bye, cancel := context.WithTimeout(context.WithoutCancel(ctx), goodbyeTimeout)
	defer cancel()
	switch {
	case err == nil:
		err = m.leave(bye, uri)
	case ctx.Err() != nil:
		m.forget(bye, uri)
		err = nil
	}
	err = errors.Join(err, d.Shutdown(bye))
	<-served
	return errors.Join(err, serveErr)
}
