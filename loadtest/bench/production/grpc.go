package main

import (
	"context"
	"crypto/tls"
	"net"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/benchpb"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/pki"
)

type grpcAdder struct {
	benchpb.UnimplementedBenchServer
	index int64
}

func (s *grpcAdder) Add(_ context.Context, r *benchpb.AddRequest) (*benchpb.Number, error) {
	return &benchpb.Number{Value: r.A + r.B + s.index}, nil
}

// transport returns the credentials of a client or a server, depending on tlsConfig.  Without keys, they do not use TLS.
func transport(keys pki.Dir, tlsConfig func(*certs.Files) *tls.Config) (credentials.TransportCredentials, error) {
	if keys == "" {
		return insecure.NewCredentials(), nil
	}
	files, err := certs.Open(keys.Files(identity))
	if err != nil {
		return nil, err
	}
	return credentials.NewTLS(tlsConfig(files)), nil
}

func serveGRPC(ctx context.Context, config serverConfig) error {
	creds, err := transport(config.Keys, (*certs.Files).Server)
	if err != nil {
		return err
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	server := grpc.NewServer(grpc.Creds(creds))
	benchpb.RegisterBenchServer(server, &grpcAdder{index: config.Index})
	defer context.AfterFunc(ctx, server.Stop)()
	announce(ln.Addr().String())
	return server.Serve(ln)
}

type grpcClient struct {
	*grpc.ClientConn
	stub benchpb.BenchClient
}

func connectGRPC(_ context.Context, d *deployment) (client, error) {
	creds, err := transport(d.keys, (*certs.Files).Config)
	if err != nil {
		return nil, err
	}
	var state resolver.State
	for _, address := range d.addresses {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address})
	}
	servers := manual.NewBuilderWithScheme("servers")
	servers.InitialState(state)
	conn, err := grpc.NewClient("servers:///127.0.0.1",
		grpc.WithResolvers(servers),
		grpc.WithTransportCredentials(creds),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
	)
	if err != nil {
		return nil, err
	}
	return grpcClient{conn, benchpb.NewBenchClient(conn)}, nil
}

func (c grpcClient) add(ctx context.Context, a, b int64) (int64, error) {
	sum, err := c.stub.Add(ctx, &benchpb.AddRequest{A: a, B: b})
	return sum.GetValue(), err
}
