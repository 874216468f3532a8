package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// stdinName is the file name that means standard input.
const stdinName = "-"

// importer registers the names that a file lists, for "ns register --from".
type importer struct {
	env  *env.Env
	opts naming.RegisterOptions // applied to every name
}

// registerFrom registers the names in a file, one per line, and reports each.  A refused line does not
// stop it; an unreachable name server does.
func (im importer) registerFrom(cmd *cobra.Command, path string) error {
	in := cmd.InOrStdin()
	if path != stdinName {
		f, err := os.Open(path)
		if err != nil {
			return env.UsageError(err, "name a file with lines of NAME URI [TAG...]")
		}
		defer f.Close()
		in = f
	}
	_, cancel, err := im.env.Context(cmd) // only validates --timeout; each name has its own deadline
	if err != nil {
		return err
	}
	cancel()
	c, err := im.env.Client()
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, stop := context.WithCancel(cmd.Context())
	defer stop()
	lines := make(chan *fromLine, maxFromLines)
	// The goroutine may still be blocked in a read when this function returns.  It ends with its
	// input, or with the program.
	go im.registerLines(ctx, c, in, lines)
	refused := 0
	for {
		l, err := nextLine(ctx, lines)
		if err != nil {
			return err
		}
		if l == nil {
			break
		}
		<-l.done
		err = l.err
		if err == nil && l.row != nil {
			err = im.printRegistered(cmd.OutOrStdout(), *l.row)
		}
		if err == nil {
			continue
		}
		if l.last { // the error names the line
			return env.Fail(env.ExitFailed, err, "write NAME URI [TAG...]")
		}
		code, hint := env.Classify(err)
		err = fmt.Errorf("line %d: %w", l.number, err)
		if code == env.ExitUnreachable || cmd.Context().Err() != nil {
			return env.Fail(code, err, hint)
		}
		env.PrintError(cmd.ErrOrStderr(), fmt.Errorf("%s: %w", strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" "), err))
		refused++
	}
	if refused > 0 {
		return env.Fail(env.ExitFailed, fmt.Errorf("%s not registered", display.Count(refused, "name")), "see the lines above")
	}
	return nil
}

// nextLine returns the next line, or nil at the end of the input.  When ctx has ended, it returns the
// lines that are under way, so that each registered name is reported, but waits for no further input.
func nextLine(ctx context.Context, lines <-chan *fromLine) (*fromLine, error) {
	select {
	case l, ok := <-lines:
		if ok {
			return l, nil
		}
	case <-ctx.Done():
		if len(lines) > 0 {
			return <-lines, nil
		}
	}
	return nil, ctx.Err()
}

// maxFromLines is the number of lines in flight, which the name server can batch.
const maxFromLines = 256

// maxNameLineBytes bounds a line of a file with names.
const maxNameLineBytes = 64 << 10

// fromLine is a line of a file with names.
type fromLine struct {
	number int
	row    *nameRow // nil if the line has no name
	last   bool     // nothing can be read after it
	done   chan struct{}
	err    error // valid once done is closed
}

// registerLines registers the names from in concurrently, and sends them to lines in input order.
// Lines that share a name or a group are registered one after the other.
func (im importer) registerLines(ctx context.Context, c *naming.Client, in io.Reader, lines chan<- *fromLine) {
	defer close(lines)
	latest := map[string]*fromLine{} // the latest line for each name or group
	scanner := textfile.NewScanner(in, maxNameLineBytes)
	scanner.SkipComments = true
	for {
		more := scanner.Scan()
		l := &fromLine{number: scanner.Line(), done: make(chan struct{})}
		if !more {
			l.err = scanner.Err()
			if l.err == nil {
				return
			}
			l.last = true
		} else {
			l.row, l.err = parseLine(scanner.Text(), im.opts.Tags)
		}

		if l.err != nil || l.row == nil {
			close(l.done)
		} else {
			var before []*fromLine
			for _, name := range l.row.names() {
				if other := latest[name]; other != nil {
					before = append(before, other)
				}
				latest[name] = l
			}
			go func() {
				defer close(l.done)
				for _, other := range before {
					<-other.done
				}
				l.err = im.registerRow(ctx, c, l.row)
			}()
		}
		select {
		case lines <- l:
		case <-ctx.Done():
			return
		}
		if l.last {
			return
		}
		if len(latest) > 64*maxFromLines { // only lines in flight are still needed
			maps.DeleteFunc(latest, func(_ string, l *fromLine) bool { return isClosed(l.done) })
		}
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// names returns the names that registering r may change, each once.
func (r *nameRow) names() []string {
	names := []string{r.Name}
	for _, tag := range r.Tags {
		if group, ok := fsm.GroupOfTag(tag); ok {
			names = append(names, group)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// parseLine returns the name in a line, or nil for a blank line or a comment.  A # that stands alone
// also begins a comment in the middle of a line.
func parseLine(line string, tags []string) (*nameRow, error) {
	words := strings.Fields(textfile.Trim(line))
	if len(words) == 0 || strings.HasPrefix(words[0], "#") {
		return nil, nil
	}
	for i, word := range words {
		if strings.Trim(word, "#") == "" {
			words = words[:i]
			break
		}
		switch {
		case word[0] == '#':
			return nil, env.UsageError(fmt.Errorf("%.100q may be a tag or a comment", word), `write a space after the # of a comment, or give the tag with --tag`)
		case word[0] == '"', strings.HasSuffix(word, ","):
			return nil, env.UsageError(fmt.Errorf("%.100q has a quote or a comma that would become part of it", word), "write NAME URI [TAG...], separated by spaces")
		}
	}
	if len(words) == 1 {
		return nil, env.UsageError(fmt.Errorf("%.100q has no URI", line), "write NAME URI [TAG...]")
	}
	uri, err := env.ParseURI(words[1])
	if err != nil {
		return nil, err
	}
	return &nameRow{words[0], uri.String(), append(append([]string{}, words[2:]...), tags...)}, nil
}

func (im importer) registerRow(ctx context.Context, c *naming.Client, r *nameRow) error {
	opts := im.opts
	uri, err := env.ParseURI(r.URI)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, im.env.Timeout)
	defer cancel()
	opts.Tags = r.Tags
	if err := c.Register(ctx, r.Name, uri, opts); err != nil {
		return env.NamingError(err, im.env.Nodes)
	}
	return nil
}

// printRegistered prints a line for one name of many.
func (im importer) printRegistered(w io.Writer, r nameRow) error {
	if im.env.IsJSON() {
		return json.NewEncoder(w).Encode(r)
	}
	_, err := escape.Fprintf(w, "registered %s\n", r.Name)
	return err
}
