package core

import (
	"bytes"
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
)

func readPage(t *testing.T, name string) string {
	t.Helper()
	page, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// PROTOCOL.md has a row for each annotation that the code knows, and for no other.
func TestDesignHasAllAnnotations(t *testing.T) {
	t.Parallel()
	inPage := make(map[string]bool)
	for _, row := range regexp.MustCompile("(?m)^\\| `([A-Z]{4})` \\|").FindAllStringSubmatch(readPage(t, "PROTOCOL.md"), -1) {
		if inPage[row[1]] {
			t.Errorf("PROTOCOL.md has two rows for %s", row[1])
		}
		inPage[row[1]] = true
	}
	inCode := annotationsInCode(t)
	for id, place := range inCode {
		if !inPage[id] {
			t.Errorf("%s: PROTOCOL.md has no row for %s", place, id)
		}
	}
	for id := range inPage {
		if inCode[id] == "" {
			t.Errorf("PROTOCOL.md has a row for %s, which the code does not know", id)
		}
	}
}

// The files that DESIGN.md names exist.
func TestDesignNamesFiles(t *testing.T) {
	t.Parallel()
	names := regexp.MustCompile("`([a-z0-9_]+\\.go)`").FindAllStringSubmatch(readPage(t, "DESIGN.md"), -1)
	if len(names) == 0 {
		t.Error("DESIGN.md names no file")
	}
	for _, name := range names {
		if _, err := os.Stat(name[1]); err != nil {
			t.Errorf("DESIGN.md: %v", err)
		}
	}
}

// annotationsInCode returns the ids of annotations in the module's code, each with a place where it
// stands: constants whose names say so, and all other texts that begin as ours do.
func annotationsInCode(t *testing.T) map[string]string {
	t.Helper()
	ids := make(map[string]string)
	files := token.NewFileSet()
	named := regexp.MustCompile("(?i)annotation")
	ours := regexp.MustCompile("^PC[A-Z]{2}$")
	note := func(value ast.Expr, sure bool) {
		literal, ok := value.(*ast.BasicLit)
		if !ok || literal.Kind != token.STRING {
			return
		}
		text, err := strconv.Unquote(literal.Value)
		if err == nil && (ours.MatchString(text) || sure && len(text) == 4) {
			ids[text] = files.Position(literal.Pos()).String()
		}
	}
	visit := func(path string, entry fs.DirEntry, err error) error {
		name := entry.Name()
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (path == "../cluster" || name == "testdata" || len(name) > 2 && name[0] == '.'):
			return fs.SkipDir // nodes speak a protocol of their own with each other
		case strings.HasPrefix(path, "../python/pyro_cluster/") && strings.HasSuffix(name, ".py"):
			source, err := os.ReadFile(path)
			for _, quoted := range regexp.MustCompile(`"(PC[A-Z]{2})"`).FindAllSubmatch(source, -1) {
				ids[string(quoted[1])] = path
			}
			return err
		case entry.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := os.ReadFile(path)
		if err != nil || !bytes.Contains(source, []byte(`"PC`)) && !bytes.Contains(bytes.ToLower(source), []byte("annotation")) {
			return err
		}
		file, err := parser.ParseFile(files, path, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ValueSpec:
				for i, value := range n.Values {
					note(value, named.MatchString(n.Names[i].Name))
				}
			case *ast.BasicLit:
				note(n, false)
			}
			return true
		})
		return nil
	}
	if err := filepath.WalkDir("..", visit); err != nil {
		t.Fatal(err)
	}
	return ids
}

// tappedConn keeps what passes through a connection.
type tappedConn struct {
	net.Conn
	mu         sync.Mutex
	sent, came []byte
}

func (c *tappedConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.sent = append(c.sent, b[:n]...)
	return n, err
}

func (c *tappedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.came = append(c.came, b[:n]...)
	return n, err
}

// packedParts shows the calls or results in a packed message, a line each.
func packedParts(t *testing.T, who string, m wire.Message) string {
	t.Helper()
	var out strings.Builder
	for b := m.Payload; len(b) > 0; {
		if m.Type == wire.MsgInvoke {
			var call wire.Message
			_, rest, err := wire.CutCall(b, &call)
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&out, "%s packed  %x %x %x %x  %x %x\n", who, b[:2], b[2:4], b[4:6], b[6:8], call.Annotations, call.Payload)
			b = rest
			continue
		}
		_, value, rest, err := wire.CutValue(b)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&out, "%s packed  %x %x  %x\n", who, b[:2], b[2:4], value)
		b = rest
	}
	return out.String()
}

// annotations describes those that passed since the last time, the client's first: who sent which
// message, its number, and the annotation's id, length and data. Packed messages are shown as well.
func (c *tappedConn) annotations(t *testing.T) string {
	t.Helper()
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	types := []string{"", "CONNECT", "CONNECTOK", "CONNECTFAIL", "INVOKE", "RESULT", "PING"}
	var out strings.Builder
	for _, side := range []struct {
		name string
		b    []byte
	}{{"client", c.sent}, {"server", c.came}} {
		for b := side.b; len(b) > 0; {
			m, rest, err := wire.ParseMessage(b, wire.MaxSendBytes)
			if err != nil {
				t.Fatal(err)
			}
			for a := m.Annotations; len(a) > 0; {
				id, data, next, err := wire.NextAnnotation(a)
				if err != nil {
					t.Fatal(err)
				}
				shown := fmt.Sprintf("%x", data)
				if len(data) > 4 {
					shown = fmt.Sprintf("%q", data)
				}
				line := fmt.Sprintf("%s  %-9s  %5d  %s %x %s", side.name, types[m.Type], m.Seq, id, a[4:8], shown)
				out.WriteString(strings.TrimSpace(line) + "\n")
				a = next
			}
			if m.Flags&wire.FlagPacked != 0 {
				out.WriteString(packedParts(t, side.name+"  "+types[m.Type], m))
			}
			b = rest
		}
	}
	c.sent, c.came = nil, nil
	return out.String()
}

// PROTOCOL.md shows the annotations of an exchange as they pass between a proxy and a daemon.
func TestDesignShowsExchange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ln := newPipeListener()
		d, err := NewDaemon(ln, DaemonOptions{})
		if err != nil {
			t.Fatal(err)
		}
		served := start(func() error { return d.Serve(t.Context()) })
		clock := &expose.Servant{Class: "Clock", Methods: []expose.Method{
			{Name: "now", Contract: expose.ReadOnly, Direct: func(_ context.Context, _ *expose.Decoder, result *expose.Encoder) error {
				time.Sleep(time.Millisecond) // within the bubble: the call is in flight for a while
				result.Int(12)
				return nil
			}},
			{Name: "wind", Contract: expose.Once, Direct: func(_ context.Context, _ *expose.Decoder, result *expose.Encoder) error {
				result.Nil()
				return nil
			}},
			{Name: "wait", Func: func(ctx context.Context, _ []any) (any, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			}},
		}}
		uri, err := d.Register("clock", clock, expose.Options{})
		if err != nil {
			t.Fatal(err)
		}
		var tap *tappedConn
		p := NewProxy(uri, ProxyOptions{Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			nc, err := ln.dial(ctx, network, address)
			tap = &tappedConn{Conn: nc}
			return tap, err
		}})
		defer p.Close()
		call := func(ctx context.Context, method string) {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			p.Call(ctx, method, nil) // what comes of it is in the messages
		}
		traced := WithTraceContext(t.Context(), TraceContext{
			Parent: "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", State: "shop=7"})
		call(traced, "now")
		got := "# the first call, now(), within 5 s and a trace\n" + tap.annotations(t)
		call(t.Context(), "now")
		got += "# the same without a trace\n" + tap.annotations(t)
		call(t.Context(), "wait")
		got += "# wait(), which gives up when its caller's 5 s are over\n" + tap.annotations(t)
		call(t.Context(), "wind")
		got += "# wind(), whose answer the server keeps\n" + tap.annotations(t)
		d.Unregister("clock")
		call(t.Context(), "now")
		got += "# now(), of an object that is not there any more\n" + tap.annotations(t)
		if _, err := d.Register("clock", clock, expose.Options{}); err != nil {
			t.Fatal(err)
		}
		called := start(func() error { call(t.Context(), "now"); return nil })
		synctest.Wait()
		if err := d.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
		<-called
		got += "# now(), while the server begins to shut down\n" + tap.annotations(t)
		if err := <-served; err != nil {
			t.Error(err)
		}
		got = regexp.MustCompile("(CONNECTOK .* PCKA 00000019) .*").ReplaceAllString(got, "$1 ...") // it is random
		if !strings.Contains(readPage(t, "PROTOCOL.md"), "```\n"+got+"```\n") {
			t.Errorf("PROTOCOL.md does not show what passes:\n%s", got)
		}
	})
}
