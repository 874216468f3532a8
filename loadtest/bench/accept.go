package main

import (
	"context"
	"net"
	"sync"
)

// acceptAll serves each connection in a goroutine, and closes it when serve returns or ctx ends.
// When ctx ends or accepting fails, it waits for all those goroutines and returns.
func acceptAll(ctx context.Context, ln net.Listener, serve func(net.Conn)) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	defer context.AfterFunc(ctx, func() { ln.Close() })()
	defer ln.Close()
	for {
		conn, err := ln.Accept()
		if err != nil {
			return err
		}
		wg.Go(func() {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { conn.Close() })()
			serve(conn)
		})
	}
}
