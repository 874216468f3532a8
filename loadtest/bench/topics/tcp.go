package main

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
)

// rawTCP is the floor for the work F: the publisher writes each event to a connection of each
// subscriber.  There are no nodes and no disks.
type rawTCP struct {
	listener net.Listener
	conns    []net.Conn // to the subscribers
}

func (r *rawTCP) start(context.Context, string) (stop func(), err error) {
	if r.listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return nil, err
	}
	return func() {
		r.listener.Close()
		for _, c := range r.conns {
			c.Close()
		}
	}, nil
}

func (r *rawTCP) publisher(context.Context) (func(context.Context, []byte) error, func(), error) {
	return func(_ context.Context, b []byte) error {
		errs := make([]error, len(r.conns))
		var all sync.WaitGroup
		for i, c := range r.conns {
			all.Go(func() { _, errs[i] = c.Write(b) })
		}
		all.Wait()
		return errors.Join(errs...)
	}, func() {}, nil
}

func (r *rawTCP) subscriber(ctx context.Context, _ bool, event func([]byte)) error {
	in, err := net.Dial("tcp", r.listener.Addr().String())
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { in.Close() })
	out, err := r.listener.Accept()
	if err != nil {
		return err
	}
	r.conns = append(r.conns, out)
	go func() {
		for b := make([]byte, large); ; event(b) {
			if _, err := io.ReadFull(in, b); err != nil {
				return
			}
		}
	}()
	return nil
}
