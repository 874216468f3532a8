package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/ports"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
)

// jetStream is NATS with a stream on three nodes, whose files are synced before an event is
// acknowledged.
type jetStream struct{ urls string }

// natsArgument makes this program a NATS server.
const natsArgument = "nats-server"

func serveNATS(ctx context.Context, config string) error {
	opts, err := server.ProcessConfigFile(config)
	if err != nil {
		return err
	}
	s, err := server.NewServer(opts)
	if err != nil {
		return err
	}
	s.Start()
	<-ctx.Done()
	s.Shutdown()
	return nil
}

func (j *jetStream) start(ctx context.Context, dir string) (func(), error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	port, reservation, err := ports.Reserve(nil, 1, 2, 3, 4, 5)
	if err != nil {
		return nil, err
	}
	var nodes []*spawn.Process
	stop := func() {
		for _, p := range nodes {
			p.End(syscall.SIGKILL)
		}
		reservation.Close()
	}
	var urls []string
	for i := range 3 {
		config := filepath.Join(dir, fmt.Sprint(i, ".conf"))
		text := fmt.Sprintf(`server_name: n%d
listen: "127.0.0.1:%d"
jetstream { store_dir: %q, sync_interval: always }
cluster { name: c, listen: "127.0.0.1:%d", routes: ["nats://127.0.0.1:%d", "nats://127.0.0.1:%d", "nats://127.0.0.1:%d"] }
`, i, port+i, filepath.Join(dir, fmt.Sprint(i)), port+3+i, port+3, port+4, port+5)
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			stop()
			return nil, err
		}
		p, err := spawn.Start(fmt.Sprint("nats", i), exec.Command(self, natsArgument, config))
		if err != nil {
			stop()
			return nil, err
		}
		nodes = append(nodes, p)
		urls = append(urls, fmt.Sprintf("nats://127.0.0.1:%d", port+i))
	}
	j.urls = strings.Join(urls, ",")
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		err := j.create(ctx)
		if err == nil {
			return stop, nil
		}
		if time.Since(began) > 30*time.Second || ctx.Err() != nil {
			stop()
			return nil, err
		}
	}
}

func (j *jetStream) connect() (*nats.Conn, jetstream.JetStream, error) {
	c, err := nats.Connect(j.urls)
	if err != nil {
		return nil, nil, err
	}
	js, err := jetstream.New(c)
	return c, js, err
}

func (j *jetStream) create(ctx context.Context) error {
	c, js, err := j.connect()
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, err = js.CreateStream(ctx, jetstream.StreamConfig{Name: "bench", Replicas: 3, Storage: jetstream.FileStorage, MaxBytes: 1 << 30})
	return err
}

func (j *jetStream) publisher(context.Context) (func(context.Context, []byte) error, func(), error) {
	c, js, err := j.connect()
	if err != nil {
		return nil, nil, err
	}
	publish := func(ctx context.Context, b []byte) error {
		_, err := js.Publish(ctx, "bench", b)
		return err
	}
	return publish, c.Close, nil
}

func (j *jetStream) subscriber(ctx context.Context, durable bool, event func([]byte)) error {
	c, js, err := j.connect()
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, c.Close)
	config := jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverNewPolicy, AckPolicy: jetstream.AckNonePolicy}
	if durable {
		config.Durable, config.AckPolicy = "subscriber", jetstream.AckExplicitPolicy
	}
	consumer, err := js.CreateOrUpdateConsumer(ctx, "bench", config)
	if err != nil {
		return err
	}
	_, err = consumer.Consume(func(m jetstream.Msg) {
		event(m.Data())
		if durable {
			m.Ack()
		}
	})
	return errors.Join(err, ctx.Err())
}
