package conductor

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"

	"github.com/pyro-cluster/pyro-cluster/core/pipeline"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// checkReturned refuses a result that lives in one member: an iterator, or a Pyro object of the
// member's daemon.  Changes through it would bypass the log, and be undone by the next resync.
func (c *client) checkReturned(ctx context.Context, method string, answer []byte) error {
	reply, err := pipeline.ParseReply(answer)
	if err != nil {
		return err
	}
	if reply.IsStream() {
		return python.TypeError.New("%s of %s returns an iterator: a replicated object has no item streams, return a list", method, c.object)
	}
	if !bytes.Contains(answer, []byte("Pyro5.client.Proxy")) {
		return nil
	}
	value, _ := reply.Value() // an exception, or a value that only the client can decode, is forwarded
	proxies := appendProxies(nil, value)
	if len(proxies) == 0 {
		return nil
	}
	var status Status
	text, err := c.service.callLeader(ctx, &leaderRequest{kind: requestStatus, object: c.object})
	if err == nil {
		err = json.Unmarshal(text, &status)
	}
	if err != nil {
		return asException(err)
	}
	for _, m := range status.Members {
		member, err := python.ParseURI(m.URI)
		if err == nil && slices.ContainsFunc(proxies, func(p python.URI) bool { return mayShareDaemon(p, member) }) {
			return python.TypeError.New("%s of %s has run, but returns a Pyro object of one member, whose calls would not be replicated: return an id, and pass that to methods of %[2]s", method, c.object)
		}
	}
	return nil
}

// appendProxies appends the URIs of all proxies in a value.
func appendProxies(uris []python.URI, value any) []python.URI {
	var parts []any
	switch v := value.(type) {
	case python.ProxyState:
		return append(uris, v.URI)
	case []any:
		parts = v
	case python.Tuple:
		parts = v
	case python.Set:
		parts = v
	case python.FrozenSet:
		parts = v
	case python.Dict:
		for _, p := range v {
			parts = append(parts, p.Key, p.Value)
		}
	case map[string]any:
		parts = slices.Collect(maps.Values(v))
	case python.ClassDict:
		parts = slices.Collect(maps.Values(v.Attrs))
	}
	for _, part := range parts {
		uris = appendProxies(uris, part)
	}
	return uris
}

// mayShareDaemon reports whether a proxy may point to the daemon of a member.  A daemon may spell
// its host differently from the definition, so only two different IP addresses prove that the hosts
// differ.
func mayShareDaemon(proxy, member python.URI) bool {
	if proxy.Protocol != python.ProtocolObject || proxy.Port != member.Port || proxy.Socket != member.Socket {
		return false
	}
	a, errA := netip.ParseAddr(proxy.Host)
	b, errB := netip.ParseAddr(member.Host)
	return errA != nil || errB != nil || a == b || a.IsUnspecified()
}
