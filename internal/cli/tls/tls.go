// Package tls has the commands "tls init", "tls issue", "tls renew" and "tls list", which make the
// certificates of a cluster.
package tls

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/cluster"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/authority"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

const help = `tls creates the certificates of a cluster.  DIR holds the CA that signs them.  Anyone who has the CA's key, ca.key, can issue a certificate
for any identity.  So keep DIR on a machine that is not a server, and copy only what each machine needs: ca.pem, and its own certificate and key.

Programs reload these files when they change, without a restart.  See docs/operate/security.md for the flags and settings that take the files.`

// Command returns the command "tls".
func Command(e *env.Env) *cobra.Command {
	return env.Offline(env.NewGroup("tls", "Manage the CA and the certificates of a cluster", help,
		env.Offline(newInit(e)), env.Offline(newIssue(e)), env.Offline(newRenew(e)), env.Offline(newList(e))))
}

const day = 24 * time.Hour

func newInit(e *env.Env) *cobra.Command {
	name, days := "", 0
	cmd := &cobra.Command{
		Use:   "init DIR",
		Short: "Create the CA of a cluster",
		Long: `init creates a CA in DIR: its certificate ca.pem, which is public, and its key ca.key, which must not leave DIR. The
command never overwrites a file.`,
		Example: "  pyro-cluster tls init pki\n  pyro-cluster tls issue pki --for node n1.example.org n2.example.org n3.example.org",
		Args:    env.Exactly("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			lifetime, err := lifetimeOf(days)
			if err != nil {
				return err
			}
			d, err := authority.Create(args[0], name, time.Now().Add(lifetime))
			if errors.Is(err, authority.ErrExists) {
				return fmt.Errorf("%w: choose another directory", err)
			}
			if err != nil {
				return err
			}
			return printEntries(e, cmd, []authority.Entry{d.Authority()})
		},
	}
	cmd.Flags().StringVar(&name, "name", "pyro-cluster authority", "`name` of the CA")
	cmd.Flags().IntVar(&days, "days", 3650, "`number` of days for which the CA is valid")
	return cmd
}

// The uses of certificates.
const (
	forClient = "client"
	forServer = "server"
	forNode   = "node"
)

// local are the names by which programs on the same machine reach a server.
var local = []string{"localhost", "127.0.0.1", "::1"}

// issue holds the flags of "tls issue".
type issue struct {
	use     string
	hosts   []string
	uris    []string
	days    int
	replace bool
}

func newIssue(e *env.Env) *cobra.Command {
	f := issue{use: forClient}
	cmd := &cobra.Command{
		Use:   "issue DIR NAME...",
		Short: "Issue certificates for clients, servers or nodes",
		Long: `issue creates a certificate, DIR/NAME.pem, and its key, DIR/NAME.key, for each NAME.  If a NAME already has a certificate, use --replace to
reissue it with different hosts or a new key.  To extend a certificate that expires soon, use "tls renew".

There are three kinds of certificate:

  --for client   for programs that only make calls.  Servers identify them as NAME
  --for server   for programs that serve objects, and may also make calls
  --for node     for nodes.  Anyone who has such a certificate can add a machine to the cluster

A client rejects a server if the name that it connects to is not in the server's certificate.  The certificate covers localhost, the names in
--host, and NAME itself if it is a host name or an IP address.`,
		Example: `  pyro-cluster tls issue pki --for node n1.example.org n2.example.org n3.example.org
  pyro-cluster tls issue pki --for server bank --host bank.example.org,10.0.0.7
  pyro-cluster tls issue pki joe guido`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < 2 {
				return env.UsageError(errors.New("want a DIR and at least one NAME"), fmt.Sprintf("see %q", cmd.CommandPath()+" --help"))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := open(args[0])
			if err != nil {
				return err
			}
			requests, err := requestsOf(f, args[1:])
			if err != nil {
				return err
			}
			issued, err := d.Issue(f.replace, requests...)
			if len(issued) > 0 {
				err = errors.Join(err, printEntries(e, cmd, issued))
			}
			if errors.Is(err, authority.ErrExists) {
				return fmt.Errorf(`%w: renew it with "pyro-cluster tls renew", or give --replace`, err)
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.Var(env.Choice(&f.use, forClient, forServer, forNode), "for", "what the certificates are for")
	flags.StringSliceVar(&f.hosts, "host", nil, "additional host names and IP `addresses` of the server or node; *.example.org covers all hosts in that domain")
	flags.StringArrayVar(&f.uris, "node-uri", []string{cluster.DefaultNodeURI}, "`URI` that marks a node certificate, which must match the nodes' --node-uri; may be repeated")
	flags.IntVar(&f.days, "days", 365, "`number` of days for which the certificates are valid")
	flags.BoolVar(&f.replace, "replace", false, "replace existing certificates and keys with the same names")
	return cmd
}

func requestsOf(f issue, names []string) ([]authority.Request, error) {
	if f.use == forClient && len(f.hosts) > 0 {
		return nil, env.UsageError(errors.New("--host is for servers and nodes"), "give --for server or --for node")
	}
	lifetime, err := lifetimeOf(f.days)
	if err != nil {
		return nil, err
	}
	var all []authority.Request
	for _, name := range names {
		r := authority.Request{Name: name, Until: time.Now().Add(lifetime), ClientOnly: f.use == forClient}
		if f.use != forClient {
			if authority.IsHost(name) {
				r.Hosts = append(r.Hosts, name)
			}
			for _, host := range slices.Concat(f.hosts, local) {
				if !slices.Contains(r.Hosts, host) {
					r.Hosts = append(r.Hosts, host)
				}
			}
		}
		if f.use == forNode {
			r.URIs = f.uris
		}
		all = append(all, r)
	}
	return all, nil
}

func newRenew(e *env.Env) *cobra.Command {
	days := 0
	cmd := &cobra.Command{
		Use:   "renew DIR [NAME...]",
		Short: "Renew certificates, by default those that expire soon",
		Long: `renew replaces certificates with new ones that have the same names.  Without a NAME, it renews every certificate that has less than a third of its lifetime left, including the CA's own.  Run it once a week.

The keys do not change, so you only need to copy DIR/NAME.pem to the machine that uses it.  Renewal works even if the certificate's key is not in DIR.  To change a key, use "tls issue --replace".`,
		Example: "  pyro-cluster tls renew pki\n  pyro-cluster tls renew pki joe --days 30",
		Args: func(cmd *cobra.Command, args []string) error {
			return env.Exactly("DIR")(cmd, args[:min(len(args), 1)])
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			lifetime := time.Duration(0)
			if cmd.Flags().Changed("days") {
				var err error
				if lifetime, err = lifetimeOf(days); err != nil {
					return err
				}
			}
			d, err := open(args[0])
			if err != nil {
				return err
			}
			names := args[1:]
			if len(names) == 0 {
				if names, err = endingSoon(d); err != nil {
					return err
				}
			}
			renewed := []authority.Entry{}
			for _, name := range names {
				entry, renewErr := d.Renew(name, lifetime)
				if renewErr != nil {
					err = renewErr
					break
				}
				renewed = append(renewed, entry)
			}
			if err == nil || len(renewed) > 0 {
				err = errors.Join(err, printEntries(e, cmd, renewed))
			}
			if errors.Is(err, authority.ErrUnknown) {
				return env.Fail(env.ExitNotFound, err, `see "pyro-cluster tls list"`)
			}
			return err
		},
	}
	cmd.Flags().IntVar(&days, "days", 0, "`number` of days for which the new certificates are valid (default: the same as the old ones)")
	return cmd
}

func endingSoon(d *authority.Dir) (names []string, err error) {
	all, err := d.List()
	for _, e := range all { // the CA first, as no certificate outlives it
		if e.EndsSoon(time.Now()) {
			names = append(names, e.Name)
		}
	}
	return names, err
}

func newList(e *env.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "list DIR",
		Short: "List certificates and their expiry dates",
		Long: `list shows the certificates in DIR that are signed by its CA.  STATE is "ends soon" if a certificate has less than a third of its lifetime
left.  "tls renew" renews such certificates.`,
		Example: "  pyro-cluster tls list pki\n  pyro-cluster tls list pki -o json",
		Args:    env.Exactly("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := open(args[0])
			if err != nil {
				return err
			}
			all, err := d.List()
			if err != nil {
				return err
			}
			return printEntries(e, cmd, all)
		},
	}
}

func open(dir string) (*authority.Dir, error) {
	d, err := authority.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, env.Fail(env.ExitNotFound, err, `make one with "pyro-cluster tls init"`)
	}
	return d, err
}

func lifetimeOf(days int) (time.Duration, error) {
	if days < 1 || days > 36500 {
		return 0, env.UsageError(fmt.Errorf("--days is %d", days), "give a number from 1 to 36500")
	}
	return time.Duration(days) * day, nil
}

// certificate is a certificate as it is printed.
type certificate struct {
	Name  string    `json:"name"`
	For   string    `json:"for"`
	Hosts []string  `json:"hosts"`
	Until time.Time `json:"until"`
	State string    `json:"state"`
	File  string    `json:"file"`
	Key   string    `json:"key"`
}

func printEntries(e *env.Env, cmd *cobra.Command, entries []authority.Entry) error {
	rows := make([]certificate, len(entries))
	for i, entry := range entries {
		rows[i] = certificate{Name: entry.Name, For: use(entry.Certificate), Hosts: hosts(entry.Certificate), Until: entry.Certificate.NotAfter, State: state(entry, time.Now()), File: entry.File, Key: entry.Key()}
	}
	return e.Print(cmd.OutOrStdout(), rows, func(w io.Writer) {
		if len(rows) == 0 { // only "renew" can have no rows
			fmt.Fprintln(w, "no certificate expires soon")
			return
		}
		env.Row(w, "NAME", "FOR", "UNTIL", "STATE", "FILE", "HOSTS")
		for _, r := range rows {
			env.Row(w, r.Name, r.For, r.Until.Local().Format(time.DateOnly), r.State, r.File, strings.Join(r.Hosts, ","))
		}
	})
}

// use returns the purpose of a certificate.  Only node certificates have a URI.
func use(c *x509.Certificate) string {
	switch {
	case c.IsCA:
		return "authority"
	case len(c.URIs) > 0:
		return forNode
	case slices.Contains(c.ExtKeyUsage, x509.ExtKeyUsageServerAuth):
		return forServer
	}
	return forClient
}

func hosts(c *x509.Certificate) []string {
	names := slices.Clone(c.DNSNames)
	for _, ip := range c.IPAddresses {
		names = append(names, ip.String())
	}
	return append([]string{}, names...) // [] in JSON
}

func state(e authority.Entry, now time.Time) string {
	switch {
	case now.After(e.Certificate.NotAfter):
		return "ended"
	case e.EndsSoon(now):
		return "ends soon"
	}
	return "valid"
}
