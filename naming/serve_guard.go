package naming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/errcode"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/serveenv"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/client/guard"
	"github.com/pyro-cluster/pyro-cluster/internal/client/nodelist"
)

// newGuard returns the guard of a server, and puts it into opts.Daemon.  It is nil if the server has opted out.
func newGuard(objects map[string]any, options map[string]expose.Options, opts *ServeOptions) (*guard.Guard, error) {
	value := textfile.Trim(os.Getenv(serveenv.ACL))
	isOn, err := parse.Bool(cmp.Or(value, "true"))
	switch {
	case opts.NoACL:
		if isOn && value != "" {
			opts.logger().Warn("this server does not enforce the ACL: the program sets NoACL, which overrides " + serveenv.ACL)
		}
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("%s is %q: %w", serveenv.ACL, value, err)
	case !isOn:
		return nil, nil
	}
	members := make(map[string][]string, len(objects))
	for name, object := range objects {
		servant, err := expose.Describe(object, options[name])
		if err != nil {
			continue // Registering the object reports that.
		}
		members[name] = nil
		for _, m := range servant.Methods {
			members[name] = append(members[name], m.Name)
		}
		for _, a := range servant.Attributes {
			members[name] = append(members[name], a.Name)
		}
	}
	g := guard.New(guard.Options{
		Members: members, TLS: opts.Daemon.TLS, AlwaysIdentify: value != "",
		RefusesStrangers: strings.EqualFold(textfile.Trim(os.Getenv(serveenv.ClientCert)), "optional"),
		Validate:         opts.Daemon.ValidateHandshake, Intercepts: opts.Object.Intercept != nil, Logger: opts.logger(),
	})
	opts.Daemon.ValidateHandshake = g.ValidateHandshake
	return g, nil
}

// startGuard makes a guard follow the rules of the client's nodes until stop is called.
func (c *Client) startGuard(ctx context.Context, g *guard.Guard, d *core.Daemon) (stop func(), err error) {
	if c.isOfStockServer(ctx) {
		return func() {}, nil // It has no ACL.
	}
	rules := &ruleSource{client: c, options: c.opts.periodicOptions()}
	rules.options.Contracts = adminContracts
	rules.options.Logger = nil // The guard logs an outage.
	stopFollowing, err := g.Start(ctx, d.URI, guard.Nodes{
		CallRules: rules.callRules,
		Authenticate: func(ctx context.Context, token string, server python.URI) (guard.Verdict, error) {
			verdict, err := c.Authenticate(ctx, token, server)
			return guard.Verdict(verdict), err
		},
		AuthenticateLate: func(ctx context.Context, token string, server python.URI) (guard.Verdict, error) {
			var verdict Authentication
			err := c.call(ctx, c.admin, "authenticate", &verdict, token, server.String(), true)
			return guard.Verdict(verdict), err
		},
	})
	if err != nil {
		rules.release()
		return nil, err
	}
	return func() {
		stopFollowing()
		rules.release()
	}, nil
}

// isOfStockServer reports whether some address has no Pyro.Cluster, and none that answers has one.  The
// client's own proxies would retry such a refusal until their timeout.
func (c *Client) isOfStockServer(ctx context.Context) (isStock bool) {
	for _, uri := range c.nodes.URIs(AdminID) {
		asking, cancel := context.WithTimeout(ctx, time.Second)
		p := core.NewProxy(uri, c.opts.Proxy)
		err := p.Ping(asking)
		p.Close()
		cancel()
		code, isRefused := errcode.OfRefusal(err)
		switch {
		case code == errcode.UnknownObject:
			isStock = true
		case err == nil, isRefused:
			return false
		}
	}
	return isStock
}

// retryRulesAfter is how long a server's polls of the rules may fail before it tries all nodes.
const retryRulesAfter = 5 * time.Second

// ruleSource asks the nodes what they require of callers.  Every server asks each second, so it uses the
// connection on which the client polls the list of nodes.  If each failure there led to a new connection,
// a fleet would add its handshakes to the load of slow nodes.
type ruleSource struct {
	client  *Client
	options failover.Options
	retryAt time.Time       // until then only that connection is used
	anyNode *failover.Proxy // nil while that connection works
}

func (s *ruleSource) callRules(ctx context.Context, object string, members []string) (answer guard.Answer, err error) {
	c := s.client
	err = c.nodes.Ask(ctx, "call_rules", &answer, object, members)
	if err == nil {
		s.release()
		return answer, nil
	}
	isPoll := object == ""
	// The first fetch cannot wait for the list, and keeps its own proxy until the list has a connection.
	reliesOnList := !s.retryAt.IsZero() && s.anyNode == nil
	if reliesOnList && errors.Is(err, nodelist.ErrReconnecting) {
		s.retryAt = time.Now().Add(retryRulesAfter) // The list is trying all nodes already.
	}
	if isPoll && time.Now().Before(s.retryAt) {
		return answer, err
	}

	if s.anyNode == nil {
		s.anyNode = failover.New(AdminID, c.nodes, s.options)
	}
	err = c.call(ctx, s.anyNode, "call_rules", &answer, object, members)
	if err != nil {
		s.release()
	}
	return answer, err
}

// release returns to the connection of the polls for a while.
func (s *ruleSource) release() {
	s.retryAt = time.Now().Add(retryRulesAfter)
	if s.anyNode != nil {
		s.anyNode.Close()
		s.anyNode = nil
	}
}
