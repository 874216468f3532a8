// Package gateway has the settings of the HTTP gateway, and the command "gateway" that serves it
// beside any name server.
package gateway

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/core/auth"
	"github.com/pyro-cluster/pyro-cluster/gateway"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// Flags are the gateway's flags, which the commands "gateway" and "server" share.
type Flags struct {
	// Log receives warnings about the key file and about failing members; nil discards them.
	Log *slog.Logger

	expose  string
	keyFile string
	origins []string
	timeout time.Duration
}

// Add adds the flags to a command.
func (f *Flags) Add(flags *pflag.FlagSet) {
	flags.StringVar(&f.expose, "gateway-expose", gateway.DefaultExpose, "expose objects over HTTP if the start of their name matches this regular `expression` (default "+gateway.DefaultExpose+", which matches names such as http.bank).  '.*' exposes all names")
	flags.Lookup("gateway-expose").DefValue = "" // the help would double its backslash
	flags.StringVar(&f.keyFile, "gateway-key-file", "", "`file` with one key per line; HTTP clients must send one of these keys")
	flags.StringSliceVar(&f.origins, "gateway-cors", nil, "origins whose web pages may call objects (CORS), as `https://host,...`; '*' allows all origins")
	flags.DurationVar(&f.timeout, "gateway-timeout", time.Minute, "timeout for each call through the gateway")
}

// Options validates the flags and converts them.
func (f *Flags) Options() (gateway.Options, error) {
	opts := gateway.Options{Expose: f.expose, Origins: f.origins, Timeout: f.timeout, Logger: f.Log}
	if f.expose == "" {
		return opts, env.UsageError(errors.New("--gateway-expose is empty"), "give a regular expression, or '.*' to expose all names")
	}
	if f.timeout <= 0 {
		return opts, env.UsageError(fmt.Errorf("--gateway-timeout is %v", f.timeout), "give a time above zero, such as 1m")
	}
	if f.keyFile != "" {
		check, err := auth.SecretFileWithLogger(f.keyFile, f.Log)
		if err != nil {
			return opts, env.UsageError(fmt.Errorf("--gateway-key-file: %w", err), "name a file with the key in its first line")
		}
		opts.CheckKey = func(key string) bool { return check(context.Background(), key) == nil }
	}
	if _, err := gateway.New(nil, opts); err != nil {
		return opts, env.UsageError(err, "correct --gateway-expose or --gateway-cors")
	}
	return opts, nil
}

// Command returns the command "gateway".
func Command(e *env.Env) *cobra.Command {
	var f Flags
	var address string
	var maxCrashes int
	cmd := &cobra.Command{
		Use:   "gateway",
		Short: "Serve the HTTP gateway for any name server",
		Long: `gateway runs a standalone copy of the HTTP gateway that every node serves on its HTTP port.  It looks up objects in the name server given
by --ns, which can also be a stock Pyro5 name server (pyro5-ns).

The URLs are the same as in Pyro5's own gateway (pyro5-httpgateway).  See docs/operate/gateway.md.`,
		Example: `  pyro-cluster gateway --ns localhost:9090 --gateway-expose 'http\.|bank'
  curl 'http://localhost:8080/pyro/bank/balance?account=irmen'`,
		Args: env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.Log = slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil))
			opts, err := f.Options()
			if err != nil {
				return err
			}
			opts.MaxCrashes = maxCrashes
			return serve(e, cmd, address, opts)
		},
	}
	cmd.Flags().StringVar(&address, "listen", "localhost:8080", "`host:port` to listen on")
	cmd.Flags().IntVar(&maxCrashes, "max-crashes", 0, "stop retrying a call after this `number` of servers have crashed while running it (default: no limit)")
	f.Add(cmd.Flags())
	return env.Without(cmd, "output")
}

// shutdownTimeout bounds the draining of calls at shutdown, as in a node.
const shutdownTimeout = 20 * time.Second

// serve serves the gateway until the command's context ends.
func serve(e *env.Env, cmd *cobra.Command, address string, opts gateway.Options) (err error) {
	if opts.Proxy, err = e.ObjectProxy(); err != nil {
		return err
	}
	names, err := e.Client()
	if err != nil {
		return err
	}
	defer names.Close()
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return env.UsageError(fmt.Errorf("--listen is %q", address), "give host:port")
	}
	opts.Hosts = append(opts.Hosts, host)
	g, err := gateway.New(names, opts)
	if err != nil {
		return err
	}
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return env.BindError(err, "--listen")
	}
	fmt.Fprintf(cmd.OutOrStdout(), "serving http://%s/pyro/\n", ln.Addr())
	server := &http.Server{Handler: g, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute}
	served := make(chan error, 1)
	go func() { served <- server.Serve(ln) }()
	select {
	case err = <-served:
	case <-cmd.Context().Done():
	}
	late, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), shutdownTimeout)
	defer cancel()
	if cause := g.Shutdown(late); cause != nil {
		err = errors.Join(err, fmt.Errorf("%d requests were cut off: %w", g.RequestsCutOff(), cause))
	}
	return errors.Join(err, server.Shutdown(late))
}
