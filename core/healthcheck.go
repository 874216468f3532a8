package core

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/handshake"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

// healthCheckRoom is the number of free connection slots that a daemon needs before it lets a health
// check keep its connection.  Health checks thus take no slots from clients when the limit is tight.
const healthCheckRoom = 16

// objectSeparator separates the object ids in a health check.  An id cannot contain white space.
const objectSeparator = "\n"

// CheckHealth is Ping for a monitor that keeps its connection.  It reports whether the server
// confirms that it accepts new connections, has room for them, and has all these objects.
//
// False does not mean unhealthy, since stock servers never confirm.  The monitor should then close
// the proxy, and check with a new connection.  It should make no calls with the proxy, because a
// server that shuts down does not wait for them.
func (p *Proxy) CheckHealth(ctx context.Context, objects ...string) (confirmed bool, err error) {
	question := noCallMeta.with(wire.AnnotationHealthCheck, []byte(strings.Join(objects, objectSeparator)))
	err = p.with(ctx, true, func(taken conn) error {
		c := taken.(*clientConn)
		fits := len(question.Annotations)+len(pingPayload) <= c.peerLimit
		if !c.native || c.Pyro4 != nil || !fits {
			return c.ping(ctx)
		}
		answer, err := c.pingWith(ctx, question)
		confirmed = err == nil && answer.HasAnnotation(wire.AnnotationHealthCheck)
		return err
	})
	return confirmed, err
}

// CheckRenewal reports whether a monitor may go on using its TLS connection, because a new one would
// show nothing else: the server has the same TLS settings, its certificates are still valid, and a new
// connection reaches the same daemon.  That costs far less than a handshake.
//
// It is false without TLS, and for servers that cannot tell, such as those with a validator of their own.
// It does not compare the proxy's own settings.  Call it after [Proxy.CheckHealth] has confirmed the server.
func (p *Proxy) CheckRenewal(ctx context.Context) (isSame bool) {
	err := p.with(ctx, true, func(taken conn) error {
		c := taken.(*clientConn)
		tc, hasTLS := c.Socket.(*tls.Conn)
		if !hasTLS || !c.native || c.Pyro4 != nil || hasExpired(tc.ConnectionState()) {
			return nil
		}
		answer, err := c.pingWith(ctx, noCallMeta.with(wire.AnnotationHealthCheck, nil).with(wire.AnnotationSameTLS, nil))
		id, _ := answer.Annotation(wire.AnnotationSameTLS)
		isSame = err == nil && len(id) > 0 && p.knock(ctx, c, id)
		return err
	})
	return err == nil && isSame
}

// hasExpired reports whether one of the peer's certificates, or a CA that has signed them, has expired.
func hasExpired(state tls.ConnectionState) bool {
	all := slices.Concat(state.PeerCertificates, slices.Concat(state.VerifiedChains...))
	return slices.ContainsFunc(all, func(c *x509.Certificate) bool { return time.Now().After(c.NotAfter) })
}

// knock reports whether the server with this id accepts a new connection to the endpoint of c.
func (p *Proxy) knock(ctx context.Context, c *clientConn, id []byte) bool {
	nc, err := p.dialSocket(ctx, c.Socket.RemoteAddr().Network(), c.endpoint)
	if err != nil {
		return false
	}
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	answer := make([]byte, len(id))
	if _, err = io.WriteString(nc, dial.Knock); err == nil {
		_, err = io.ReadFull(nc, answer)
	}
	return err == nil && slices.Equal(answer, id)
}

func (c *serverConn) answerKnock() {
	c.checksHealth.Store(true)
	_, _ = io.WriteString(c.raw, c.daemon.id) // Without it, the monitor makes a whole handshake.
}

// isRenewable reports whether a new connection's handshakes would go as those of c did.
func (c *serverConn) isRenewable() bool {
	opts := &c.daemon.opts
	tc, hasTLS := c.Socket.(*tls.Conn)
	return hasTLS && (opts.ValidateHandshake == nil || c.isSkippable) && handshake.IsUnchanged(opts.TLS, tc)
}

var healthConfirmed = Annotations{wire.AnnotationHealthCheck: {}}

// answerHealthCheck returns the annotations for the answer to a PING, which may be a health check.
func (c *serverConn) answerHealthCheck(ping wire.Message) Annotations {
	objects, isHealthCheck := ping.Annotation(wire.AnnotationHealthCheck)
	if !isHealthCheck {
		return nil
	}
	c.checksHealth.Store(true)
	isAccepting := !c.isDraining() && !c.daemon.acceptFails.Load()
	if !isAccepting || c.quota.Room() < healthCheckRoom {
		return nil
	}
	for id := range strings.SplitSeq(string(objects), objectSeparator) {
		if id != "" && c.daemon.object(id) == nil {
			return nil
		}
	}
	if ping.HasAnnotation(wire.AnnotationSameTLS) && c.isRenewable() {
		return Annotations{wire.AnnotationHealthCheck: {}, wire.AnnotationSameTLS: []byte(c.daemon.id)}
	}
	return healthConfirmed
}
