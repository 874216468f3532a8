// Package core is Pyro's object layer in Go: objects are served by a [Daemon], called through a
// [Proxy], addressed by a [python.URI], and everything between them is Pyro's wire protocol 502, so
// that Python programs that use Pyro5 are equally good clients and servers.
//
// A server listens, registers ordinary Go values and serves:
//
//	d, err := core.Listen("localhost:0", core.DaemonOptions{})
//	uri, err := d.Register("bank", &Bank{}, expose.Options{})
//	err = d.Serve(ctx)
//
// A client calls them:
//
//	p := core.NewProxy(uri, core.ProxyOptions{})
//	defer p.Close()
//	var balance int
//	err := p.Call(ctx, "deposit", &balance, "irmen", 100)
//
// A proxy also sends batches ([Proxy.Batch]) and reads streams ([Stream]). Contexts carry what goes
// along with a call, such as annotations ([WithAnnotations]). A URI with a name needs a [Resolver]:
// this package knows no name server.
//
// Package expose says what callers see of objects. Values, exceptions and serializers are in
// package python, and Python's syntax for containers is in package container.
//
// DESIGN.md follows a call through the files.  PROTOCOL.md specifies the messages and annotations,
// for those who write a client in another language.
package core
