package core

import (
	"context"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/dial"
	"github.com/pyro-cluster/pyro-cluster/core/internal/replycache"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// servant is the object "Pyro.Daemon" (Pyro5 server.py, DaemonObject).
func (d *Daemon) servant() *expose.Servant {
	stream := []expose.Param{{Name: "streamId"}}
	return &expose.Servant{Class: "DaemonObject", Methods: []expose.Method{
		{Name: "registered", Contract: expose.ReadOnly, Func: func(context.Context, []any) (any, error) {
			return d.registered(), nil
		}},
		{Name: "ping", Contract: expose.ReadOnly, Func: func(context.Context, []any) (any, error) { return nil, nil }},
		{Name: "info", Contract: expose.ReadOnly, Func: func(context.Context, []any) (any, error) {
			advertised := "None"
			if d.opts.Advertise != "" {
				advertised = d.base.Location()
			}
			return fmt.Sprintf("%s bound on %s, NAT %s, %d objects registered. Servertype: goroutine per connection",
				daemonID, d.Addr(), advertised, len(d.registered())), nil
		}},
		{Name: "get_metadata", Params: []expose.Param{{Name: "objectId"}, {Name: "details", Optional: true, Default: false}}, Contract: expose.ReadOnly, Func: func(_ context.Context, args []any) (any, error) {
			objectID, _ := args[0].(string)
			o := d.object(objectID)
			if o == nil {
				return nil, errUnknownObject()
			}
			meta := dial.Metadata(o.meta.Methods, o.meta.Oneway, o.meta.Attrs)
			if args[1] == true {
				meta = append(meta, python.Pair{Key: "details", Value: o.Details()})
			}
			return meta, nil
		}},
		{Name: replycache.Method, Params: []expose.Param{{Name: "callId"}}, Contract: expose.Idempotent, Func: func(ctx context.Context, args []any) (any, error) {
			name, _ := args[0].(string)
			var noted replycache.Outcome
			if call, ok := ctx.Value(servedCallKey{}).(*servedCall); ok {
				noted = call.conn.outcome // the Outcome hook of the object named in CONNECT
			}
			a, err := d.replyCache.Resolve(ctx, name, noted)
			return a.Result(), err
		}},
		{Name: nextItemMethod, Params: stream, Func: func(ctx context.Context, args []any) (any, error) {
			id, _ := args[0].(string)
			call, ok := ctx.Value(servedCallKey{}).(*servedCall)
			if !ok {
				return nil, errStreamEnded()
			}
			return d.nextItem(call, id)
		}},
		{Name: closeStreamMethod, Params: stream, Contract: expose.Idempotent, Func: func(_ context.Context, args []any) (any, error) {
			id, _ := args[0].(string)
			d.streams.endByID(id)
			return nil, nil
		}},
	}}
}
