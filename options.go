package pyrocluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/serveenv"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// Options configure [Serve].  The zero value serves a member of a group, whose calls run concurrently.
type Options struct {
	// Nodes are the addresses of the nodes, as in [ConnectOptions].
	Nodes []string
	// Replicated makes all servers of the name one object, whose state the cluster stores.  One of them runs
	// the calls, one at a time, and a call that fails or panics changes nothing.  The state is the JSON of the
	// object, unless it has the methods of [replica.Object].  It is saved after each write, so keep it small.
	Replicated bool
	// Deterministic, with Replicated, selects active mode, which suits a large state.  Every replica runs
	// every write, so methods must be deterministic.  A call that fails keeps the changes that it has made.
	// An object that has been stored cannot change its mode.
	Deterministic bool
	// Serial runs the calls of this server one at a time, so that the object needs no lock.  It excludes Replicated.
	Serial bool
	// ReadOnly lists the methods that change nothing, by the names that callers use, such as "get_balance".
	// Clients may retry and hedge them.  A replicated object saves nothing after them, so unless it is
	// Deterministic, it fails one that it finds to change the state.
	ReadOnly []string
	// Idempotent lists the methods that may run twice, so that clients retry them when a server dies during a
	// call.  It excludes Replicated, whose writes are always retried and take effect once.
	Idempotent []string
	// Health, if not nil, runs once a second.  While it returns an error, the server is not ready, and gets no
	// new calls unless no other is ready.  See [naming.ServeOptions].
	Health func(context.Context) error
	// Adjust, if not nil, sets all other options, such as Address, Group.Zone or Object.Intercept.  It gets them
	// with the environment and the fields above applied, and what it clears of those is set again.  So replacing
	// a whole struct does not turn TLS off, nor change the mode.
	// Without Replicated, only ServeOptions, Servant and Logger apply.
	Adjust func(*replica.Options)
}

// drainTimeout is how long the calls in flight get after a signal.  The servers' chart allows for it.
const drainTimeout = 20 * time.Second

// check refuses combinations that would have no effect.
func (o *Options) check(object any) error {
	_, isServant := object.(*expose.Servant)
	switch {
	case object == nil:
		return errors.New("the object is nil")
	case o.Deterministic && !o.Replicated:
		return errors.New("Options.Deterministic needs Options.Replicated")
	case o.Replicated && o.Serial:
		return errors.New("Options.Serial has no effect with Options.Replicated, whose writes already run one at a time")
	case o.Replicated && len(o.Idempotent) > 0:
		return errors.New("Options.Idempotent has no effect with Options.Replicated, whose writes are retried and take effect once")
	case o.Replicated && isServant:
		return errors.New("a servant has no state to replicate: pass the object itself, and set Servant in Options.Adjust")
	}
	for _, method := range o.ReadOnly {
		if slices.Contains(o.Idempotent, method) {
			return fmt.Errorf("method %q is in Options.ReadOnly and in Options.Idempotent: list it once", method)
		}
	}
	return nil
}

// complete returns all options of the server, apart from its address and its HTTP port.
func (o *Options) complete(env *environment) (replica.Options, error) {
	all := replica.Options{}
	o.fill(&all, env)
	if o.Adjust != nil {
		o.Adjust(&all)
		o.fill(&all, env)
	}
	if !slices.Equal(all.Nodes, env.Nodes) {
		// They would get the credentials of the context's nodes.
		return all, errors.New("Options.Adjust has changed Nodes: set Options.Nodes instead")
	}
	if field := replicaField(&all); field != "" && !o.Replicated {
		return all, fmt.Errorf("Options.Adjust has set %s, which has no effect without Options.Replicated", field)
	}
	if all.Primary && o.Deterministic {
		return all, errors.New("Options.Adjust has set Primary, but Options.Deterministic selects active mode: remove one of them")
	}
	err := secureDaemon(&all.ServeOptions, env)
	return all, err
}

// fill sets the fields of all that are still empty.
func (o *Options) fill(all *replica.Options, env *environment) {
	if o.Replicated && !o.Deterministic {
		all.Primary, all.Atomic = true, true
	}
	if len(all.Nodes) == 0 {
		all.Nodes = slices.Clone(env.Nodes)
	}
	all.Group = cmp.Or(all.Group, &naming.JoinOptions{})
	all.ShutdownTimeout = cmp.Or(all.ShutdownTimeout, drainTimeout)
	all.Client.Timeout = cmp.Or(all.Client.Timeout, env.Timeout)
	if all.Health == nil {
		all.Health = o.Health
	}

	toNodes := &all.Client.Proxy
	if toNodes.TLS == nil && toNodes.TLSSource == nil {
		toNodes.TLSSource = env.toNodes.TLSSource
	}
	toNodes.TLSCommonName = toNodes.TLSCommonName || env.toNodes.TLSCommonName
	if toNodes.Handshake == nil && toNodes.Credentials == nil {
		toNodes.Credentials = env.toNodes.Credentials
	}

	all.Object.Serial = all.Object.Serial || o.Serial
	contracts := map[string]expose.Contract{}
	for _, method := range o.ReadOnly {
		contracts[method] = expose.ReadOnly
	}
	for _, method := range o.Idempotent {
		contracts[method] = expose.Idempotent
	}
	maps.Copy(contracts, all.Object.Contracts)
	all.Object.Contracts = contracts
}

// replicaField returns the name of a field that is set and applies only to replicas, or "".
func replicaField(all *replica.Options) string {
	switch {
	case all.Primary:
		return "Primary"
	case all.Atomic:
		return "Atomic"
	case all.MaxAge != 0:
		return "MaxAge"
	case all.SnapshotCalls != 0:
		return "SnapshotCalls"
	case all.SaveEvery != 0:
		return "SaveEvery"
	case all.Version != "":
		return "Version"
	}
	return ""
}

// secureDaemon makes the server listen with the TLS of the environment, unless the program has its own.
func secureDaemon(opts *naming.ServeOptions, env *environment) error {
	isOptional, err := env.isClientCertOptional()
	if err != nil {
		return err
	}
	wantsGuard, err := parse.Bool(cmp.Or(env.variable(serveenv.ACL), "true"))
	isUnguarded := opts.NoACL || (err == nil && !wantsGuard) // naming.Serve reports a bad value
	if isOptional && isUnguarded {
		return fmt.Errorf("%s is optional, which does not go with NoACL or %s=false: nothing else would check a client without a certificate",
			serveenv.ClientCert, serveenv.ACL)
	}
	if opts.Daemon.TLS != nil {
		return nil
	}
	opts.Daemon.TLS, err = env.serverTLS(isOptional)
	return err
}
