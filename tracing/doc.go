// Package tracing creates OpenTelemetry spans for calls: at the client, at the server, and at nodes
// that forward them.  It needs a TracerProvider, which the program sets up with the SDK and the
// exporter of its choice:
//
//	t := tracing.New(provider)
//
//	bank := core.NewProxy(uri, core.ProxyOptions{Intercept: t.Call})
//	shop := failover.New("shop", names, failover.Options{Intercept: t.Group, Proxy: core.ProxyOptions{Intercept: t.Call}})
//	daemon.Register("bank", &Bank{}, expose.Options{Intercept: t.Serve})
//
// A call and all calls that it causes form one trace, also across Python programs and nodes of
// pyro-cluster.  The program's own spans become parents and children as usual, since they share the
// same contexts.
//
// Names and attributes follow OpenTelemetry's semantic conventions for RPC.  A span is named
// "object/method".  It has rpc.system.name ("pyro"), rpc.method, rpc.status_code ("ok", "executed",
// "not executed" or "unknown"), error.type, and the address and port of the other end.  A group proxy
// makes an internal span, with a client span for each attempt.  Stream items belong to the call that
// opened the stream.  Pass a method's context to the calls that it makes.
//
// Nothing here is global: neither the provider nor the propagator of package otel is used.
package tracing
