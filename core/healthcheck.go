package core

import (
	"context"
	"strings"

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
	return healthConfirmed
}
