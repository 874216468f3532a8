package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pyro-cluster/pyro-cluster/internal/spawn"
)

type etcd struct {
	program string
	urls    []string // for clients
	claims  []io.Closer
	nodes   []*spawn.Process
}

func (e *etcd) start(_ context.Context, dir string) error {
	var urls, members []string
	for range 2 * size {
		port, claim, err := spawn.ClaimPort()
		if err != nil {
			return err
		}
		urls, e.claims = append(urls, fmt.Sprint("http://127.0.0.1:", port)), append(e.claims, claim)
	}
	e.urls = urls[:size]
	peers := urls[size:]
	for i, peer := range peers {
		members = append(members, fmt.Sprintf("etcd%d=%s", i, peer))
	}
	for i, peer := range peers {
		name := fmt.Sprint("etcd", i)
		cmd := exec.Command(e.program, "--name", name, "--data-dir", filepath.Join(dir, name),
			"--listen-client-urls", e.urls[i], "--advertise-client-urls", e.urls[i],
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", strings.Join(members, ","), "--log-level", "error")
		cmd.Env = []string{} // none of the user's ETCD_ settings
		p, err := spawn.Start(name, cmd)
		if err != nil {
			return err
		}
		e.nodes = append(e.nodes, p)
	}
	return nil
}

func (e *etcd) stop() {
	spawn.EndAll(syscall.SIGKILL, e.nodes...)
	for _, claim := range e.claims {
		claim.Close()
	}
}

func (e *etcd) addresses() []string { return e.urls }

func (e *etcd) signal(node int, s syscall.Signal) error { return e.nodes[node].Signal(s) }

func (e *etcd) leader(ctx context.Context) (int, error) {
	c, err := dialEtcd(e.urls)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	for i, url := range e.urls {
		status, err := c.Status(ctx, url)
		if err != nil {
			return 0, fmt.Errorf("%w\n%s", err, e.nodes[i].Tail())
		}
		if status.Leader == status.Header.MemberId {
			return i, nil
		}
	}
	return 0, errors.New("no leader")
}

func (e *etcd) connect(urls ...string) (client, error) { return dialEtcd(urls) }

type etcdClient struct{ *clientv3.Client }

func dialEtcd(urls []string) (etcdClient, error) {
	c, err := clientv3.New(clientv3.Config{Endpoints: urls, Logger: zap.NewNop()})
	return etcdClient{c}, err
}

func (c etcdClient) put(ctx context.Context, name string) error {
	_, err := c.Put(ctx, name, value)
	return err
}

func (c etcdClient) get(ctx context.Context, name string, stale bool) error {
	var opts []clientv3.OpOption
	if stale {
		opts = append(opts, clientv3.WithSerializable())
	}
	r, err := c.Get(ctx, name, opts...)
	if err == nil && len(r.Kvs) == 0 {
		return fmt.Errorf("no key %s", name)
	}
	return err
}
