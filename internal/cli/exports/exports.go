// Package exports has the commands "ns export" and "ns import", which print and register all names
// as lines of JSON.
package exports

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/cluster/backups"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/backup"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// exportRow is a name, or a group with its members, as a line of JSON.
type exportRow struct {
	Name    string         `json:"name"`
	URI     string         `json:"uri,omitempty"` // empty for a group
	Tags    []string       `json:"tags"`
	Lease   string         `json:"lease,omitempty"` // the lease that the name is bound to
	Members []exportMember `json:"members,omitempty"`
}

func (r *exportRow) leasedMembers() (n int) {
	for _, m := range r.Members {
		if m.Lease != "" {
			n++
		}
	}
	return n
}

// exportMember is a member that joined explicitly.  Other members are names with the tag group:NAME.
type exportMember struct {
	Member  string `json:"member"`
	URI     string `json:"uri"`
	Zone    string `json:"zone,omitempty"`
	Weight  int    `json:"weight,omitempty"`
	Primary bool   `json:"primary,omitempty"`
	Lease   string `json:"lease,omitempty"`
}

// ExportCommand returns "ns export".
func ExportCommand(e *env.Env) *cobra.Command {
	var prefix, backupFile string
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Print all names and groups as JSON lines",
		Long: `export prints a consistent snapshot of all names and groups, with one line of JSON for each name, and for each group with its members.  "pyro-cluster ns import" reads this format.

With --backup, it reads a file written by "pyro-cluster backup save", which lets you restore individual names.  --ns can also point to a stock name server.`,
		Example: `  pyro-cluster ns export > names.jsonl
  pyro-cluster ns export --backup pyro.backup --prefix shop. | pyro-cluster ns import -`,
		Args: env.Exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			rows, err := readRows(e, cmd, backupFile)
			if err != nil {
				return err
			}
			out := bufio.NewWriter(cmd.OutOrStdout())
			lines := json.NewEncoder(out)
			lines.SetEscapeHTML(false)
			for _, r := range rows {
				if strings.HasPrefix(r.Name, prefix) {
					if err := lines.Encode(r); err != nil {
						return err
					}
				}
			}
			return out.Flush()
		},
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "only names that begin with this `text`")
	cmd.Flags().StringVar(&backupFile, "backup", "", "read the names from this backup `file` instead of a running cluster")
	return cmd
}

// readRows returns the names in a backup file, or in a new backup.
func readRows(e *env.Env, cmd *cobra.Command, backupFile string) ([]exportRow, error) {
	if backupFile == "" {
		if rows, err := exportStock(e, cmd); err != nil || rows != nil {
			return rows, err
		}
	}
	b, err := backup.ReadOrTake(e, cmd, backupFile)
	if err != nil {
		return nil, err
	}
	return rowsOfBackup(b), nil
}

func rowsOfBackup(b *backups.Backup) []exportRow {
	var rows, standbys []exportRow
	isStandby := standbyNames(b.View)
	for e := range b.View.Entries("") {
		r := exportRow{Name: e.Name, URI: e.URI, Tags: append([]string{}, e.Tags...), Lease: e.Lease}
		if isStandby[e.Name] {
			standbys = append(standbys, r)
		} else {
			rows = append(rows, r)
		}
	}
	for group := range b.View.Groups("") {
		r := exportRow{Name: group.Name, Tags: append([]string{}, group.Tags...)}
		for _, m := range activeFirst(group) {
			if !m.ByTag {
				r.Members = append(r.Members, exportMember{m.ID, m.URI, m.Zone, m.Weight, m.Primary, m.Lease})
			}
		}
		if len(r.Members) > 0 || len(r.Tags) > 0 {
			rows = append(rows, r)
		}
	}
	return append(rows, standbys...)
}

// exportStock returns the names of a stock name server, which knows neither backups nor groups.  It
// returns nil if the name server is one of ours.
func exportStock(e *env.Env, cmd *cobra.Command) (rows []exportRow, err error) {
	err = e.WithClient(cmd, func(ctx context.Context, c *naming.Client) error {
		if groups, err := c.Groups(ctx, ""); err != nil || groups != nil {
			return err
		}
		rows = []exportRow{}
		names, err := c.List(ctx, naming.Query{})
		if err != nil {
			return err
		}
		for name, entry := range names {
			if name != naming.ObjectID {
				rows = append(rows, exportRow{Name: name, URI: entry.URI.String(), Tags: append([]string{}, entry.Tags...)})
			}
		}
		slices.SortFunc(rows, func(a, b exportRow) int { return cmp.Compare(a.Name, b.Name) })
		return nil
	})
	return rows, err
}

// ImportCommand returns "ns import".
func ImportCommand(e *env.Env) *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "import FILE",
		Short: "Register the names from an export or from a stock name server's database",
		Long: `import registers the names and groups from the output of "pyro-cluster ns export", or from the database of a stock name server (pyro5-ns or pyro4-ns with -s sql:FILE).

Existing names and groups are left unchanged unless you pass --force, so an import is safe to repeat.  Without --force, the exit code is 1 if an
existing name or group differs from the file.  Names and members with a lease are skipped, because their servers register them.

A group may have members that are not in the file.  That alone does not count as a difference, and the group keeps them, even with --force.
To replace a group, remove it first.

When the import creates an active/standby group, its first member in the file becomes the active one.  An export lists the active member first,
so keep the order of its lines.  If the active member had a lease, check the result with "pyro-cluster ns members".`,
		Example: `  pyro-cluster ns import names.jsonl
  pyro-cluster ns import names.sqlite`,
		Args: env.Exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			rows, err := readImport(cmd.InOrStdin(), args[0])
			if err != nil {
				return err
			}
			if len(rows) == 0 { // a failed export leaves an empty file
				fmt.Fprintln(cmd.ErrOrStderr(), "warning: the input has no names")
			}
			i := &importer{env: e, cmd: cmd, force: force}
			if err := i.run(rows); err != nil {
				return err
			}
			return i.report()
		},
	}
	cmd.Flags().BoolVar(&force, "force", false, "replace existing names, and merge into existing groups")
	return cmd
}

// importer registers the rows of a file, and counts the results.
type importer struct {
	env   *env.Env
	cmd   *cobra.Command
	force bool
	mu    sync.Mutex // protects Groups, Refused, leftAlone and standard error during forEach

	// These were there before the import.  They stay empty with --force.
	oldNames  map[string]naming.Entry // includes the groups
	oldGroups map[string]naming.GroupHealth

	fileNames map[string]bool // the file's names that are no groups and have no lease
	leftAlone map[string]bool // the names and groups that were refused
	// primaryGroups has the groups that a member in the file, or the tag of a name, makes active/standby.
	primaryGroups map[string]bool
	// state fetches the cluster's state on first use.  Nothing else shows which members have leases.
	state func() (*backups.Backup, error)

	Names     int `json:"names"`
	Groups    int `json:"groups"`
	Unchanged int `json:"unchanged"` // names that were there already
	Leased    int `json:"leased"`    // names and members that were skipped because they have a lease
	Refused   int `json:"refused"`   // names that exist with another URI, other members or other tags
}

func (i *importer) run(rows []exportRow) error {
	c, err := i.env.Client()
	if err != nil {
		return err
	}
	defer c.Close()
	ctx := i.cmd.Context() // each call has a --timeout of its own
	if !i.force {
		names, err := c.List(ctx, naming.Query{})
		if err != nil {
			return env.NamingError(err, i.env.Nodes)
		}
		i.oldNames = maps.Collect(names)
		if i.oldGroups, err = c.Groups(ctx, ""); err != nil {
			return env.NamingError(err, i.env.Nodes)
		}
	}
	var entries []naming.Entry
	var groups []exportRow
	i.fileNames, i.leftAlone = map[string]bool{}, map[string]bool{}
	i.primaryGroups = primaryGroups(rows, i.oldNames)
	i.state = sync.OnceValues(func() (*backups.Backup, error) { return backup.ReadOrTake(i.env, i.cmd, "") })
	for _, r := range rows {
		i.fileNames[r.Name] = r.URI != "" && r.Lease == ""
		old, exists := i.oldNames[r.Name]
		switch {
		case r.Lease != "":
			i.Leased++
		case r.URI == "":
			i.Leased += r.leasedMembers()
			groups = append(groups, r)
		case !exists:
			uri, err := env.ParseURI(r.URI)
			if err != nil {
				return fmt.Errorf("%s: %w", r.Name, err)
			}
			entries = append(entries, naming.Entry{Name: r.Name, URI: uri, Tags: r.Tags})
		case old.URI.String() == r.URI && sameTags(old.Tags, r.Tags):
			i.Unchanged++
		default:
			i.refuse(r.Name, "registered as "+old.URI.String())
		}
	}
	// The groups are compared first, because registering a name with a group's tag changes that group.
	if err := i.forEach(ctx, c, groups, i.reduceToMissing); err != nil {
		return err
	}
	groups = slices.DeleteFunc(groups, func(r exportRow) bool { return i.leftAlone[r.Name] })
	entries = i.refuseJoiners(entries)
	i.Names, i.Groups = len(entries), len(groups)
	entries, standbys := i.splitOffStandbys(entries, rows)
	if err := c.RegisterAll(ctx, entries, !i.force); err != nil {
		return env.NamingError(err, i.env.Nodes)
	}
	if err := i.forEach(ctx, c, groups, i.joinAll); err != nil {
		return err
	}
	if err := c.RegisterAll(ctx, standbys, !i.force); err != nil {
		return env.NamingError(err, i.env.Nodes)
	}
	return i.forEach(ctx, c, groups, i.setTags)
}

// refuse reports a name that is left alone, and what it is.
func (i *importer) refuse(name, is string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.leftAlone[name] = true
	i.Refused++
	escape.Fprintf(i.cmd.ErrOrStderr(), "%s is %s\n", strings.Join(strings.Fields(name), " "), is)
}

// importWorkers is the number of groups that are created concurrently, so that the name server can
// batch them.
const importWorkers = 64

// groupStep is a part of the import of one group.
type groupStep func(context.Context, *naming.Client, *exportRow) error

// forEach runs a step for all groups concurrently, until one fails.
func (i *importer) forEach(ctx context.Context, c *naming.Client, groups []exportRow, step groupStep) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var workers sync.WaitGroup
	free := make(chan struct{}, importWorkers)
	for n := range groups {
		r := &groups[n]
		free <- struct{}{}
		workers.Go(func() {
			defer func() { <-free }()
			if ctx.Err() != nil {
				return
			}
			if err := step(ctx, c, r); err != nil {
				cancel(fmt.Errorf("group %s: %w", r.Name, env.NamingError(err, i.env.Nodes)))
			}
		})
	}
	workers.Wait()
	return context.Cause(ctx)
}

func (i *importer) joinAll(ctx context.Context, c *naming.Client, r *exportRow) error {
	for _, m := range r.Members {
		if m.Lease != "" {
			continue
		}
		uri, err := env.ParseURI(m.URI)
		if err != nil {
			return err
		}
		opts := naming.JoinOptions{Member: m.Member, Zone: m.Zone, Weight: m.Weight, Primary: m.Primary}
		if _, err := c.Join(ctx, r.Name, uri, opts); err != nil {
			return err
		}
	}
	return nil
}

func (i *importer) setTags(ctx context.Context, c *naming.Client, r *exportRow) error {
	if len(r.Tags) == 0 {
		return nil
	}
	err := c.SetTags(ctx, r.Name, r.Tags)
	if !errors.Is(err, naming.ErrUnknownName) {
		return err
	}
	// The group does not exist: all its members have leases, or the line is a name without a URI.
	if len(r.Members) == 0 {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.Groups--
		fmt.Fprintf(i.cmd.ErrOrStderr(), "warning: left out the tags of %q, which has neither a URI nor members\n", r.Name)
	}
	return nil
}

func (i *importer) report() error {
	err := i.env.Print(i.cmd.OutOrStdout(), i, func(w io.Writer) {
		fmt.Fprintf(w, "registered %s and %s", display.Count(i.Names, "name"), display.Count(i.Groups, "group"))
		if i.Unchanged > 0 {
			fmt.Fprintf(w, ", %d more were there", i.Unchanged)
		}
		if i.Leased > 0 {
			fmt.Fprintf(w, ", left out %d with leases", i.Leased)
		}
		fmt.Fprintln(w)
	})
	if err == nil && i.Refused > 0 {
		err = env.Fail(env.ExitFailed, fmt.Errorf("%s left alone", display.Count(i.Refused, "name")), "--force replaces names, and merges into groups; to replace a group, remove it first")
	}
	return err
}
