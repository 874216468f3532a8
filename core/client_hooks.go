package core

import "github.com/pyro-cluster/pyro-cluster/internal/corehook"

func init() {
	corehook.WithStableID = withStableID
	corehook.IsOneway = isOneway
	corehook.DialedAddr = dialedAddr
	corehook.WithHandBack = withHandBack
	corehook.DismissClients = func(d any, object string) func() bool { return d.(*Daemon).dismissClients(object) }
	corehook.OffersHandBack = func(p any) bool { return p.(*Proxy).offersHandBack() }
	corehook.HasStreams = func(p any) bool { return p.(*Proxy).hasStreams() }
	corehook.IsPlain = func(p any) bool { return p.(*Proxy).plain.Load() }
	corehook.IsConnected = func(p any) bool { return p.(*Proxy).isConnected() }
	corehook.OwnsStream = func(p, r any) bool { return p.(*Proxy).ownsStream(r.(*Forwarded)) }
}
