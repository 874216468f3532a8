//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/etcdnodes"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/measure"
	"github.com/pyro-cluster/pyro-cluster/loadtest/bench/internal/pki"
)

const memberPrefix = group + "/"

var etcdSystem = system{
	newCluster: func() cluster { return &etcdCluster{} },
	programs:   map[role]func(context.Context, *program) error{server: etcdServer, client: etcdClient},
}

type etcdCluster struct {
	etcdnodes.Cluster
	admin *clientv3.Client
}

func (c *etcdCluster) start(_ context.Context, s settings, dir string, keys pki.Dir) error {
	node := keys.Files("node")
	c.Cluster = etcdnodes.Cluster{Program: s.etcd, Dir: dir, Scheme: "https", Flags: []string{
		"--cert-file", node.Cert, "--key-file", node.Key, "--trusted-ca-file", node.CA, "--client-cert-auth",
		"--peer-cert-file", node.Cert, "--peer-key-file", node.Key, "--peer-trusted-ca-file", node.CA, "--peer-client-cert-auth",
	}}
	if err := c.Start(nodeCount); err != nil {
		return err
	}
	files, err := certs.Open(keys.Files("program"))
	if err != nil {
		return err
	}
	c.admin, err = dialEtcd(c.Addresses(), files)
	return err
}

func (c *etcdCluster) stop() {
	if c.admin != nil {
		c.admin.Close()
	}
	c.Stop(syscall.SIGKILL)
}

func (c *etcdCluster) leader(ctx context.Context) (int, error) { return c.Leader(ctx, c.admin) }

func (c *etcdCluster) members(ctx context.Context) (ids []string, revision uint64, err error) {
	list, err := c.admin.Get(ctx, memberPrefix, clientv3.WithPrefix())
	if err != nil {
		return nil, 0, err
	}
	for _, kv := range list.Kvs {
		ids = append(ids, string(kv.Key))
	}
	return ids, uint64(list.Header.Revision), nil
}

func (c *etcdCluster) lost(ctx context.Context, ids []string, revision uint64) (int, error) {
	list, err := c.admin.Get(ctx, memberPrefix, clientv3.WithPrefix(), clientv3.WithMaxCreateRev(int64(revision)))
	if err != nil {
		return 0, err
	}
	return len(ids) - len(list.Kvs), nil
}

func dialEtcd(nodes []string, files *certs.Files, opts ...grpc.DialOption) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: nodes, TLS: files.Config(), DialOptions: opts, Logger: zap.NewNop()})
}

// etcdServer keeps a key under a lease, with the facts that the name server has of a member.
func etcdServer(ctx context.Context, p *program) error {
	c, err := dialEtcd(p.nodes, p.certs)
	if err != nil {
		return err
	}
	defer c.Close()
	lease, err := grant(ctx, c)
	if err != nil {
		return err
	}
	uri := fmt.Sprintf("PYRO:%s@%s", group, p.id)
	member := fmt.Sprintf(`{"uri":%q,"zone":"","weight":1}`, uri)
	if _, err := c.Put(ctx, memberPrefix+uri, member, clientv3.WithLease(lease.ID)); err != nil {
		return err
	}
	renewals, err := c.KeepAlive(ctx, lease.ID)
	if err != nil {
		return err
	}
	p.ready()
	for range renewals {
	}
	if ctx.Err() == nil {
		return errors.New("the lease was not renewed in time")
	}
	leaving, cancel := context.WithTimeout(context.WithoutCancel(ctx), measure.Timeout)
	defer cancel()
	_, err = c.Revoke(leaving, lease.ID)
	return err
}

// grant retries after a second.  Without a deadline, a request that a follower has forwarded to a dead
// leader would wait for etcd's own timeout of 7 s, and that would count as the time of its recovery.
func grant(ctx context.Context, c *clientv3.Client) (lease *clientv3.LeaseGrantResponse, err error) {
	err = measure.Await(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		lease, err = c.Grant(ctx, int64(leaseTTL.Seconds()))
		return err
	})
	return lease, err
}

// etcdClient lists the members, and watches them from that revision on.
func etcdClient(ctx context.Context, p *program) error {
	dial := func(ctx context.Context, address string) (net.Conn, error) { return p.dial(ctx, "tcp", address) }
	c, err := dialEtcd(p.nodes, p.certs, grpc.WithContextDialer(dial))
	if err != nil {
		return err
	}
	defer c.Close()
	list, err := c.Get(ctx, memberPrefix, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	members := len(list.Kvs)
	changes := c.Watch(ctx, memberPrefix, clientv3.WithPrefix(), clientv3.WithRev(list.Header.Revision+1))
	p.knows(members)
	for batch := range changes {
		for _, e := range batch.Events {
			switch {
			case e.IsCreate():
				members++
			case e.Type == clientv3.EventTypeDelete:
				members--
			}
		}
		p.knows(members)
	}
	return errors.New("the watch has ended")
}
