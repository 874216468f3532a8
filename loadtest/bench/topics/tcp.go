package main

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
)

// rawTCP is the baseline for workload F: the publisher writes each event to a connection of each
// subscriber.  There are no nodes.
//
// With disks it is the baseline for a durable system: the publisher also writes to one connection
// per disk, whose reader syncs each event to a file.  It does not wait for them, nobody computes a
// checksum, and the files do not grow.
type rawTCP struct {
	disks    int
	listener net.Listener
	conns    []net.Conn // one for each subscriber and each disk
	keepers  sync.WaitGroup
}

func (r *rawTCP) start(_ context.Context, dir string) (stop func(), err error) {
	if r.listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return nil, err
	}
	stop = func() {
		r.listener.Close()
		for _, c := range r.conns {
			c.Close()
		}
		r.keepers.Wait()
	}
	for range r.disks {
		in, err := r.connect()
		if err != nil {
			stop()
			return nil, err
		}
		r.keepers.Go(func() { keep(in, dir) })
	}
	return stop, nil
}

// keep syncs each event to a file in dir.  On an error it closes in, which makes the publisher
// fail.
func keep(in net.Conn, dir string) {
	defer in.Close()
	f, err := os.CreateTemp(dir, "")
	if err != nil {
		return
	}
	defer f.Close()
	for b := make([]byte, large); err == nil; {
		if _, err = io.ReadFull(in, b); err == nil {
			_, err = f.WriteAt(b, 0)
			err = errors.Join(err, f.Sync())
		}
	}
}

// connect returns a connection that gets all events.
func (r *rawTCP) connect() (net.Conn, error) {
	in, err := net.Dial("tcp", r.listener.Addr().String())
	if err != nil {
		return nil, err
	}
	out, err := r.listener.Accept()
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	r.conns = append(r.conns, out)
	return in, nil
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
	in, err := r.connect()
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { in.Close() })
	go func() {
		for b := make([]byte, large); ; event(b) {
			if _, err := io.ReadFull(in, b); err != nil {
				return
			}
		}
	}()
	return nil
}
