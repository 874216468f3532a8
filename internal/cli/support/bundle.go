// Package support has the command "support bundle", which collects the logs, state, metrics and
// profiles of a cluster in one file.
package support

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/internal/node/diagnosis"
	"github.com/pyro-cluster/pyro-cluster/internal/node/support"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Command returns the command "support".
func Command(e *env.Env) *cobra.Command {
	return env.NewGroup("support", "Collect diagnostics for troubleshooting", "support collects diagnostics for troubleshooting a cluster.", newBundle(e))
}

func newBundle(e *env.Env) *cobra.Command {
	var hide bool
	var logs []string
	cmd := &cobra.Command{
		Use:   "bundle [FILE]",
		Short: "Save logs, state, metrics and profiles of all nodes to one file",
		Long: `bundle collects each node's recent log, settings, metrics, profiles and view of the cluster.  It writes them to FILE, a .tar.gz archive
with a README.txt, which by default goes in the current directory.  The command works even if some nodes are down, and reports what it could not collect.
If no node answers, the exit code is 3.

Logs, settings and profiles require the admin permission, which programs on a node's own machine have: see docs/operate/access.md.

The bundle omits secrets: passwords, tokens, handshakes and private keys.  --hide-names also replaces the names of objects, groups and topics.  Machine
addresses are not hidden.  Review the file before you share it.`,
		Example: `  pyro-cluster support bundle
  pyro-cluster support bundle trouble.tar.gz --hide-names --log /var/log/bank.log`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 1 {
				return env.UsageError(fmt.Errorf("got %d arguments, want one FILE at most", len(args)), `see "pyro-cluster support bundle --help"`)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			now := time.Now()
			path := "pyro-cluster-support-" + now.Format("20060102-150405") + ".tar.gz"
			if len(args) == 1 {
				path = args[0]
			}
			// Create the file first, so that a bad path fails before any node is queried.
			f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return env.UsageError(err, "name a file that does not exist yet, in a directory where you may write")
			}
			b, err := gather(e, cmd, logs, hide)
			if err == nil {
				err = b.write(f, strings.TrimSuffix(filepath.Base(path), ".tar.gz"), now)
			}
			if err = errors.Join(err, f.Close()); err != nil {
				return errors.Join(err, os.Remove(path))
			}
			for _, line := range b.missing {
				escape.Fprintln(cmd.ErrOrStderr(), "missing:", line)
			}
			value := map[string]any{"file": path, "files": len(b.files), "missing": b.missing}
			if err := e.Print(cmd.OutOrStdout(), value, func(w io.Writer) { escape.Fprintf(w, "saved %s with %d files\n", path, len(b.files)) }); err != nil {
				return err
			}
			if b.silence != nil {
				return e.ViewsError(b.silence)
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&hide, "hide-names", false, "replace the names of objects, groups and topics with pseudonyms")
	cmd.Flags().StringSliceVar(&logs, "log", nil, "include the end of this local `file`, such as the log of an object server; repeatable")
	return cmd
}

// file is a file in a bundle.
type file struct {
	name, about string
	data        []byte
}

// maxFileBytes bounds a file in a bundle.
const maxFileBytes = 16 << 20

// bundle is what was gathered so far.
type bundle struct {
	timeout  func() (context.Context, context.CancelFunc) // returns the context for one part
	redactor *support.Redactor
	asking   sync.WaitGroup
	silence  error // the error if no node answered

	mu      sync.Mutex // guards what follows
	files   []file
	missing []string // the parts that could not be collected, with reasons
}

// add fetches a part concurrently, so that an unresponsive node delays no other part.
func (b *bundle) add(name, about string, get func(ctx context.Context) ([]byte, error)) {
	b.asking.Go(func() {
		ctx, cancel := b.timeout()
		defer cancel()
		data, err := get(ctx)
		b.mu.Lock()
		defer b.mu.Unlock()
		if err != nil {
			b.missing = append(b.missing, name+": "+strings.ReplaceAll(err.Error(), "\n", "; "))
			return
		}
		b.files = append(b.files, file{name, about, data})
	})
}

// addJSON is add for a value that is stored as JSON.
func (b *bundle) addJSON(name, about string, get func(ctx context.Context) (any, error)) {
	b.add(name, about, func(ctx context.Context) ([]byte, error) {
		value, err := get(ctx)
		if err != nil {
			return nil, err
		}
		return json.MarshalIndent(value, "", "  ")
	})
}

// gather collects all parts, in at most about twice --timeout.
func gather(e *env.Env, cmd *cobra.Command, logs []string, hide bool) (*bundle, error) {
	if _, cancel, err := e.Context(cmd); err != nil {
		return nil, err
	} else {
		cancel()
	}
	proxy, err := e.NodeProxy()
	if err != nil {
		return nil, err
	}
	names, err := e.Client()
	if err != nil {
		return nil, err
	}
	defer names.Close()
	secret, _ := proxy.Handshake.(string)
	b := &bundle{missing: []string{}, redactor: support.NewRedactor([]string{secret}), timeout: func() (context.Context, context.CancelFunc) {
		ctx, cancel, _ := e.Context(cmd) // fails only for a bad --timeout, which was checked above
		return ctx, cancel
	}}
	for _, path := range logs {
		b.add(support.UserLogs+strings.ReplaceAll(strings.Trim(filepath.ToSlash(path), "/"), "/", "_"), "the end of "+path, func(context.Context) ([]byte, error) { return support.TailFile(path) })
	}
	b.addJSON("command.json", "this command: its version and settings", func(context.Context) (any, error) {
		return map[string]any{"version": e.Version, "settings": Settings(cmd.Flags())}, nil
	})
	nodes := addState(e, b, names)
	addNodes(b, nodes, proxy)
	if hide {
		if err := b.hideNames(names, e.WithEvents); err != nil {
			return nil, fmt.Errorf("--hide-names: the names cannot be read: %w", err)
		}
	}
	b.asking.Wait()
	return b, nil
}

// historyTail is how many changes are in a bundle.
const historyTail = 500

// addState collects the cluster-wide state, and returns the nodes.
func addState(e *env.Env, b *bundle, names *naming.Client) []diagnosis.Node {
	ctx, cancel := b.timeout()
	defer cancel()
	ctx, stop := context.WithTimeout(ctx, 3*time.Second) // a node waits 2 s for an unresponsive peer
	defer stop()
	views, err := names.Views(ctx)
	b.silence = err
	nodes := diagnosis.Merge(views)
	b.addJSON("nodes.json", "the nodes, and how they see each other", func(context.Context) (any, error) { return nodes, err })
	b.addJSON("status.json", "whether all is well, and what to do if not", func(ctx context.Context) (any, error) {
		hasQuorum := diagnosis.Judge(nodes).MayFail >= 0
		return diagnosis.Assemble(ctx, names, nodes, hasQuorum), err
	})
	b.addJSON("names.json", "how many names there are", func(ctx context.Context) (any, error) {
		n, err := names.Count(ctx)
		return map[string]int{"names": n}, err
	})
	b.addJSON("groups.json", "object groups, and how many of their members are alive", func(ctx context.Context) (any, error) { return names.Groups(ctx, "") })
	b.addJSON("history.json", "the latest changes of names and groups", func(ctx context.Context) (any, error) {
		changes, err := names.History(ctx, naming.WatchOptions{})
		return changes[max(0, len(changes)-historyTail):], err
	})
	b.addJSON("topics.json", "topics, and who subscribes to them", func(ctx context.Context) (topics any, err error) {
		err = e.WithEvents(ctx, func(ctx context.Context, c *events.Client) (err error) {
			topics, err = c.Topics(ctx)
			return err
		})
		return topics, err
	})
	return nodes
}

// addNodes collects the diagnostics of each node.
func addNodes(b *bundle, nodes []diagnosis.Node, proxy core.ProxyOptions) {
	for _, n := range nodes {
		name := cmp.Or(n.Name, n.ID)
		if !n.Alive {
			b.mu.Lock()
			b.missing = append(b.missing, fmt.Sprintf("nodes/%s: the node is unreachable: %s", name, n.Reason))
			b.mu.Unlock()
			continue
		}
		if n.PyroAddress == "" {
			b.mu.Lock()
			b.missing = append(b.missing, fmt.Sprintf("nodes/%s: the node has just started, and has not published its address yet", name))
			b.mu.Unlock()
			continue
		}
		for _, part := range support.Parts {
			b.add("nodes/"+name+"/"+part.Name, part.About, func(ctx context.Context) ([]byte, error) {
				uri, err := python.ParseURI("PYRO:" + support.ObjectID + "@" + n.PyroAddress)
				if err != nil {
					return nil, err
				}
				node := core.NewProxy(uri, proxy)
				defer node.Close()
				var data []byte
				return data, node.Call(ctx, "read", &data, part.Name)
			})
		}
	}
}

// hideNames makes the bundle replace all names that the cluster knows.
func (b *bundle) hideNames(names *naming.Client, withEvents func(ctx context.Context, f func(ctx context.Context, c *events.Client) error) error) error {
	ctx, cancel := b.timeout()
	defer cancel()
	var all []string
	entries, err := names.List(ctx, naming.Query{})
	if err != nil {
		return err
	}
	for name, e := range entries {
		all = append(all, name, e.URI.Object)
	}
	groups, err := names.Groups(ctx, "")
	if err != nil {
		return err
	}
	for name := range groups {
		all = append(all, name)
	}
	changes, err := names.History(ctx, naming.WatchOptions{})
	if err != nil {
		return err
	}
	for _, c := range changes { // the history also has removed names
		all = append(all, c.Name)
		if uri, err := python.ParseURI(c.URI); err == nil {
			all = append(all, uri.Object)
		}
	}
	err = withEvents(ctx, func(ctx context.Context, c *events.Client) error {
		topics, err := c.Topics(ctx)
		for _, t := range topics {
			all = append(all, t.Pattern)
		}
		all = append(all, b.consumerGroups(ctx, c, topics)...)
		return err
	})
	slices.Sort(all)
	b.redactor.HideNames(slices.Compact(all))
	return err
}

// consumerGroups returns the names of the topics' consumer groups.  A user who may not read some
// gets a warning, and still gets the bundle.
func (b *bundle) consumerGroups(ctx context.Context, c *events.Client, topics []events.TopicInfo) (names []string) {
	var firstErr error
	for _, t := range topics {
		if t.Kind != "durable" {
			continue
		}
		status, err := c.TopicStatus(ctx, t.Pattern)
		firstErr = cmp.Or(firstErr, err)
		for _, s := range status.Subscriptions {
			names = append(names, s.Name)
		}
	}
	if firstErr != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.missing = append(b.missing, fmt.Sprintf("--hide-names: some consumer groups may keep their names: %v", firstErr))
	}
	return names
}

// write writes the bundle, whose files are below a directory.
func (b *bundle) write(w io.Writer, directory string, at time.Time) error {
	slices.SortFunc(b.files, func(a, b file) int { return cmp.Compare(a.name, b.name) })
	slices.Sort(b.missing)
	for i, line := range b.missing {
		b.missing[i] = b.redactor.Redact(line)
	}
	zipped := gzip.NewWriter(w)
	archive := tar.NewWriter(zipped)
	for _, f := range append([]file{{name: "README.txt", data: b.readme(at)}}, b.files...) {
		f.data = b.redactor.RedactFile(f.name, f.data)
		f.data = f.data[:min(len(f.data), maxFileBytes)]
		if err := archive.WriteHeader(&tar.Header{Name: directory + "/" + f.name, Mode: 0o600, Size: int64(len(f.data)), ModTime: at}); err != nil {
			return err
		}
		if _, err := archive.Write(f.data); err != nil {
			return err
		}
	}
	return errors.Join(archive.Close(), zipped.Close())
}

// readme says what each file is, and what is missing.
func (b *bundle) readme(at time.Time) []byte {
	var text bytes.Buffer
	fmt.Fprintf(&text, "What \"pyro-cluster support bundle\" found out about a cluster, %s.\nPasswords, tokens, handshakes and private keys are replaced by %s.\n\n", at.Format(time.RFC3339), support.Removed)
	for _, f := range b.files {
		fmt.Fprintf(&text, "%-40s %s\n", f.name, f.about)
	}
	if len(b.missing) > 0 {
		text.WriteString("\nMissing:\n")
		for _, line := range b.missing {
			fmt.Fprintln(&text, "  "+line)
		}
	}
	return text.Bytes()
}

// Settings lists the flags for a bundle.
func Settings(flags *pflag.FlagSet) []support.Setting {
	var all []support.Setting
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name != "help" {
			all = append(all, support.Setting{Flag: f.Name, Value: f.Value.String(), From: env.Origin(f)})
		}
	})
	return all
}
