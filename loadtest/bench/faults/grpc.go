package main

import (
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	_ "google.golang.org/grpc/xds" // No smaller public package registers outlier detection.

	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/benchpb"
)

// keepaliveTime is the shortest interval of pings that grpc-go accepts.
const keepaliveTime = 10 * time.Second

// errAborted has the status code that the benchmark reserves for a call that has had no effect.
var errAborted = status.Error(codes.Aborted, "the database is gone")

// grpcWorker serves a worker as the method Received, which has the same signature.
type grpcWorker struct {
	benchpb.UnimplementedBenchServer
	worker *worker
}

func (g grpcWorker) Received(context.Context, *benchpb.Empty) (*benchpb.Number, error) {
	index, err := g.worker.Work()
	return &benchpb.Number{Value: int64(index)}, err
}

func serveGRPC(ctx context.Context, w *worker) error {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	// By default a server disconnects a client that pings more often than every five minutes.
	allowPings := grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveTime / 2})
	server := grpc.NewServer(allowPings)
	benchpb.RegisterBenchServer(server, grpcWorker{worker: w})
	defer context.AfterFunc(ctx, server.Stop)()
	fmt.Println(servingPrefix + ln.Addr().String())
	return server.Serve(ln)
}

func connectGRPC(c config) (caller, error) {
	var state resolver.State
	for _, address := range c.Servers {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address})
	}
	servers := manual.NewBuilderWithScheme("servers")
	servers.InitialState(state)
	options := []grpc.DialOption{
		grpc.WithResolvers(servers),
		grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultServiceConfig(c.ServiceConfig),
	}
	if c.System == grpcTuned {
		pings := keepalive.ClientParameters{Time: keepaliveTime, Timeout: 500 * time.Millisecond}
		options = append(options, grpc.WithKeepaliveParams(pings))
	}
	conn, err := grpc.NewClient("servers:///127.0.0.1", options...)
	if err != nil {
		return nil, err
	}
	stub := benchpb.NewBenchClient(conn)
	return func(ctx context.Context) (int, error) {
		index, err := stub.Received(ctx, &benchpb.Empty{})
		return int(index.GetValue()), err
	}, nil
}
