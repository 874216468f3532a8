// Package tls has the commands "tls init", "tls issue", "tls renew" and "tls list", which make the
// certificates of a cluster.
//
// This package is a part of the command pyro-cluster, and not a library.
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
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/authority"
)

const day = 24 * time.Hour

// Program holds the dependencies that the main program supplies.
type Program struct {
	// Print writes value as JSON, or calls table for the human-readable form, with tabs between cells.
	Print func(w io.Writer, value any, table func(w io.Writer)) error
	// Row writes a line of such a table.
	Row func(w io.Writer, cells ...any)
	// Exactly checks the number of arguments.
	Exactly func(names ...string) cobra.PositionalArgs
	// Usage returns a usage error, and NotFound one for a name that does not exist.  Both take a hint.
	Usage, NotFound func(err error, hint string) error
	// Choice is a flag that takes one of a few words.
	Choice func(value *string, allowed ...string) pflag.Value
	// Offline removes the connection flags from a command.
	Offline func(cmd *cobra.Command) *cobra.Command
	// NodeURI is the default subjectAltName that marks the certificate of a node.
	NodeURI string
}

// Commands returns the commands.
func Commands(p Program) []*cobra.Command {
	return []*cobra.Command{p.Offline(p.init()), p.Offline(p.issue()), p.Offline(p.renew()), p.Offline(p.list())}
}

func (p Program) init() *cobra.Command {
	name, days := "", 0
	cmd := &cobra.Command{
		Use:   "init DIR",
		Short: "Create the CA of a cluster",
		Long: `init creates a CA in DIR: its certificate ca.pem, which is public, and its key ca.key, which must not leave DIR. The
command never overwrites a file.`,
		Example: "  pyro-cluster tls init pki\n  pyro-cluster tls issue pki --for node n1.example.org n2.example.org n3.example.org",
		Args:    p.Exactly("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			lifetime, err := p.lifetime(days)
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
			return p.print(cmd, []authority.Entry{d.Authority()})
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

func (p Program) issue() *cobra.Command {
	f := issue{use: forClient}
	cmd := &cobra.Command{
		Use:   "issue DIR NAME...",
		Short: "Issue certificates for clients, servers or nodes",
		Long: `issue creates a certificate, DIR/NAME.pem, and its key, DIR/NAME.key, for each NAME.  If a NAME already has a certificate, use --replace to
reissue it with different hosts or a new key.  To extend a certificate that expires soon, use "tls renew".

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
				return p.Usage(errors.New("want a DIR and at least one NAME"), fmt.Sprintf("see %q", cmd.CommandPath()+" --help"))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := p.open(args[0])
			if err != nil {
				return err
			}
			requests, err := p.requests(f, args[1:])
			if err != nil {
				return err
			}
			issued, err := d.Issue(f.replace, requests...)
			if len(issued) > 0 {
				err = errors.Join(err, p.print(cmd, issued))
			}
			if errors.Is(err, authority.ErrExists) {
				return fmt.Errorf(`%w: renew it with "pyro-cluster tls renew", or give --replace`, err)
			}
			return err
		},
	}
	flags := cmd.Flags()
	flags.Var(p.Choice(&f.use, forClient, forServer, forNode), "for", "what the certificates are for")
	flags.StringSliceVar(&f.hosts, "host", nil, "additional host names and IP `addresses` of the server or node; *.example.org covers all hosts in that domain")
	flags.StringArrayVar(&f.uris, "node-uri", []string{p.NodeURI}, "`URI` that marks a node certificate, which must match the nodes' --node-uri; may be repeated")
	flags.IntVar(&f.days, "days", 365, "`number` of days for which the certificates are valid")
	flags.BoolVar(&f.replace, "replace", false, "replace existing certificates and keys with the same names")
	return cmd
}

func (p Program) requests(f issue, names []string) ([]authority.Request, error) {
	if f.use == forClient && len(f.hosts) > 0 {
		return nil, p.Usage(errors.New("--host is for servers and nodes"), "give --for server or --for node")
	}
	lifetime, err := p.lifetime(f.days)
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

func (p Program) renew() *cobra.Command {
	days := 0
	cmd := &cobra.Command{
		Use:   "renew DIR [NAME...]",
		Short: "Renew certificates, by default those that expire soon",
		Long: `renew replaces certificates with new ones that have the same names.  Without a NAME, it renews every certificate that has less than a third of its lifetime left, including the CA's own.  Run it once a week.

The keys do not change, so you only need to copy DIR/NAME.pem to the machine that uses it.  Renewal works even if the certificate's key is not in DIR.  To change a key, use "tls issue --replace".`,
		Example: "  pyro-cluster tls renew pki\n  pyro-cluster tls renew pki joe --days 30",
		Args: func(cmd *cobra.Command, args []string) error {
			return p.Exactly("DIR")(cmd, args[:min(len(args), 1)])
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			lifetime := time.Duration(0)
			if cmd.Flags().Changed("days") {
				var err error
				if lifetime, err = p.lifetime(days); err != nil {
					return err
				}
			}
			d, err := p.open(args[0])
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
				e, renewErr := d.Renew(name, lifetime)
				if renewErr != nil {
					err = renewErr
					break
				}
				renewed = append(renewed, e)
			}
			if err == nil || len(renewed) > 0 {
				err = errors.Join(err, p.print(cmd, renewed))
			}
			if errors.Is(err, authority.ErrUnknown) {
				return p.NotFound(err, `see "pyro-cluster tls list"`)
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

func (p Program) list() *cobra.Command {
	return &cobra.Command{
		Use:   "list DIR",
		Short: "List certificates and their expiry dates",
		Long: `list shows the certificates in DIR that are signed by its CA.  STATE is "ends soon" if a certificate has less than a third of its lifetime
left.  "tls renew" renews such certificates.`,
		Example: "  pyro-cluster tls list pki\n  pyro-cluster tls list pki -o json",
		Args:    p.Exactly("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := p.open(args[0])
			if err != nil {
				return err
			}
			all, err := d.List()
			if err != nil {
				return err
			}
			return p.print(cmd, all)
		},
	}
}

func (p Program) open(dir string) (*authority.Dir, error) {
	d, err := authority.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, p.NotFound(err, `make one with "pyro-cluster tls init"`)
	}
	return d, err
}

func (p Program) lifetime(days int) (time.Duration, error) {
	if days < 1 || days > 36500 {
		return 0, p.Usage(fmt.Errorf("--days is %d", days), "give a number from 1 to 36500")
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

func (p Program) print(cmd *cobra.Command, entries []authority.Entry) error {
	rows := make([]certificate, len(entries))
	for i, e := range entries {
		rows[i] = certificate{Name: e.Name, For: use(e.Certificate), Hosts: hosts(e.Certificate), Until: e.Certificate.NotAfter, State: state(e, time.Now()), File: e.File, Key: e.Key()}
	}
	return p.Print(cmd.OutOrStdout(), rows, func(w io.Writer) {
		if len(rows) == 0 { // only "renew" can have no rows
			fmt.Fprintln(w, "no certificate expires soon")
			return
		}
		p.Row(w, "NAME", "FOR", "UNTIL", "STATE", "FILE", "HOSTS")
		for _, r := range rows {
			p.Row(w, r.Name, r.For, r.Until.Local().Format(time.DateOnly), r.State, r.File, strings.Join(r.Hosts, ","))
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
