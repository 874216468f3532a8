//go:build browser

package browser

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"go.uber.org/goleak"

	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/spawn"
	"github.com/pyro-cluster/pyro-cluster/internal/e2e"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// waitTimeout is for what is no matter of speed.
const waitTimeout = 20 * time.Second

// cluster starts nodes.
func cluster(t *testing.T, size int) *spawn.Cluster {
	t.Helper()
	return start(t, &spawn.Cluster{Program: e2e.Program(t), Dir: t.TempDir()}, size)
}

// start is cluster for nodes with settings of their own.
func start(t *testing.T, c *spawn.Cluster, size int) *spawn.Cluster {
	t.Helper()
	t.Cleanup(func() {
		if err := c.Stop(killed); err != nil {
			t.Log(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := c.Start(ctx, size); err != nil {
		t.Fatal(err)
	}
	return c
}

// look is how a page is looked at.
type look struct {
	width, height  int64
	dark, noScript bool
	mobile         bool
}

var (
	desk  = look{width: 1200, height: 900}
	night = look{width: 1200, height: 900, dark: true}
	phone = look{width: 375, height: 800, mobile: true}
)

// tab is a tab of the browser.
type tab struct {
	t    *testing.T
	ctx  context.Context
	base string // address of the node

	mu       sync.Mutex // guards what follows
	troubles []string   // errors that the page has caused, and what it has asked of others
}

// launch starts a browser, which ends with the test.
func launch(t *testing.T, more ...chromedp.ExecAllocatorOption) context.Context {
	t.Helper()
	opts := append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath("chromium"), chromedp.DisableGPU, chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true))
	if os.Geteuid() == 0 {
		opts = append(opts, chromedp.NoSandbox) // Chromium has none for root
	}
	// Chromium leaves a folder behind.  It has a socket in it, for which t.TempDir may be too long.
	tmp, err := os.MkdirTemp("", "page")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(tmp) })
	opts = append(append(opts, more...), chromedp.Env("TMPDIR="+tmp))
	allocator, end := chromedp.NewExecAllocator(context.Background(), opts...)
	ctx, cancel := chromedp.NewContext(allocator)
	t.Cleanup(func() { cancel(); end() })
	if err := chromedp.Do(ctx); err != nil {
		t.Fatal(err)
	}
	return ctx
}

// open opens a tab.
func open(t *testing.T, browser context.Context, base string, l look) *tab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(browser)
	t.Cleanup(cancel)
	x := &tab{t: t, ctx: ctx, base: base}
	if err := chromedp.Listen(ctx, x.hear); err != nil {
		t.Fatal(err)
	}
	scheme := "light"
	if l.dark {
		scheme = "dark"
	}
	call(x, log.Enable, cdp.Empty{})
	call(x, network.Enable, network.EnableParams{})
	call(x, emulation.SetDeviceMetricsOverride, emulation.SetDeviceMetricsOverrideParams{Width: l.width, Height: l.height, DeviceScaleFactor: 1, Mobile: l.mobile})
	call(x, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}})
	call(x, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: l.noScript})
	return x
}

// call sends a command of the browser's protocol.
func call[P, R any](x *tab, command cdp.Command[P, R], params P) R {
	x.t.Helper()
	result, err := chromedp.Call(x.ctx, command, params)
	if err != nil {
		x.t.Fatalf("%T: %v", params, err)
	}
	return result
}

func (x *tab) hear(event any) {
	x.mu.Lock()
	defer x.mu.Unlock()
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		x.troubles = append(x.troubles, fmt.Sprintf("exception: %+v", e.ExceptionDetails))
	case *runtime.EventConsoleAPICalled:
		if e.Type == runtime.ConsoleAPICalledTypeError || e.Type == runtime.ConsoleAPICalledTypeWarning {
			x.troubles = append(x.troubles, fmt.Sprintf("console: %s %+v", e.Type, e.Args))
		}
	case *log.EventEntryAdded:
		if e.Entry.Level == log.EntryLevelError || e.Entry.Level == log.EntryLevelWarning {
			x.troubles = append(x.troubles, fmt.Sprintf("log: %s %s", e.Entry.Text, e.Entry.URL))
		}
	case *network.EventRequestWillBeSent:
		if !strings.HasPrefix(e.Request.URL, x.base+"/") {
			x.troubles = append(x.troubles, "a request to elsewhere: "+e.Request.URL)
		}
	}
}

// do runs steps, which must not fail.
func (x *tab) do(what string, steps ...chromedp.Action[chromedp.Void]) {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.ctx, waitTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		x.t.Fatalf("%s: %v", what, err)
	}
}

func (x *tab) visit(path string) {
	x.t.Helper()
	x.do("visit "+path, chromedp.Navigate(x.base+path))
}

func (x *tab) click(selector string) {
	x.t.Helper()
	x.do("click "+selector, chromedp.Click(chromedp.CSS(selector), chromedp.NodeVisible))
}

func focusOn(selector string) chromedp.Action[chromedp.Void] {
	return chromedp.Focus(chromedp.CSS(selector))
}

// await waits until the page has a text, in an element that a selector finds.
func (x *tab) await(d time.Duration, selector, text string) {
	x.t.Helper()
	expression := fmt.Sprintf("[...document.querySelectorAll(%q)].some(e => e.checkVisibility() && e.textContent.toLowerCase().includes(%q))", selector, strings.ToLower(text))
	ctx, cancel := context.WithTimeout(x.ctx, d)
	defer cancel()
	for {
		if found, err := chromedp.Run(ctx, chromedp.Evaluate[bool](expression)); found && err == nil {
			return // an error may be that of a page which is just being replaced
		}
		select {
		case <-ctx.Done():
			x.t.Fatalf("%s does not say %q within %v\nthe page has\n%s", selector, text, d, x.text("body"))
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// until waits until a condition is true.
func (x *tab) until(what, condition string) {
	x.t.Helper()
	for deadline := time.Now().Add(waitTimeout); !eval[bool](x, condition); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			x.t.Fatalf("want that %s\nthe page has\n%s", what, x.text("body"))
		}
	}
}

// note waits until a condition is false, and has the page remember when it becomes true.  So it does
// not count how long the test takes to ask.
func (x *tab) note(condition string) {
	x.t.Helper()
	for deadline := time.Now().Add(waitTimeout); eval[bool](x, condition); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			x.t.Fatalf("%s holds already\nthe page has\n%s", condition, x.text("body"))
		}
	}
	eval[bool](x, `(() => {
		window.noted = 0;
		window.noting?.disconnect();
		window.noting = new MutationObserver(() => { if (!window.noted && (`+condition+`)) window.noted = Date.now(); });
		window.noting.observe(document.body, { subtree: true, childList: true, characterData: true, attributes: true });
		return true;
	})()`)
}

// noted returns when the condition of note became true.
func (x *tab) noted() time.Time {
	x.t.Helper()
	for deadline := time.Now().Add(waitTimeout); ; time.Sleep(20 * time.Millisecond) {
		if at := eval[int64](x, "window.noted"); at > 0 {
			return time.UnixMilli(at)
		}
		if time.Now().After(deadline) {
			x.t.Fatalf("what should happen did not within %v\nthe page has\n%s", waitTimeout, x.text("body"))
		}
	}
}

// eval returns the value of an expression.
func eval[T any](x *tab, expression string) T {
	x.t.Helper()
	ctx, cancel := context.WithTimeout(x.ctx, waitTimeout)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		x.t.Fatalf("%s: %v", expression, err)
	}
	return v
}

func (x *tab) text(selector string) string {
	x.t.Helper()
	return eval[string](x, fmt.Sprintf("document.querySelector(%q)?.innerText ?? ''", selector))
}

func (x *tab) press(keys ...string) {
	x.t.Helper()
	for _, k := range keys {
		x.do("press "+k, chromedp.KeyEvent(k))
	}
}

// shortcut presses a key as a person does: the page may keep it from typing a character.
func (x *tab) shortcut(key string) {
	x.t.Helper()
	call(x, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyDown, Key: key, Text: key})
	call(x, input.DispatchKeyEvent, input.DispatchKeyEventParams{Type: input.DispatchKeyEventTypeKeyUp, Key: key})
}

// clean fails the test if the page has caused an error, but for those with a text that is expected.
func (x *tab) clean(expected ...string) {
	x.t.Helper()
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, trouble := range slices.Compact(x.troubles) {
		if !slices.ContainsFunc(expected, func(text string) bool { return strings.Contains(trouble, text) }) {
			x.t.Errorf("%s: %s", x.base, trouble)
		}
	}
}

// shot takes a screenshot for people who look at the design.
func (x *tab) shot(name string) {
	x.t.Helper()
	x.save(x.t.ArtifactDir(), name)
}

func (x *tab) save(dir, name string) (bytes int) {
	x.t.Helper()
	png, err := chromedp.Run(x.ctx, chromedp.CaptureScreenshot())
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644)
	}
	if err != nil {
		x.t.Fatal(err)
	}
	return len(png)
}

// pageOf returns the address of a node's page.
func pageOf(t *testing.T, address string) string {
	t.Helper()
	u := url.URL{Scheme: "http", Host: address}
	var port int
	if _, err := fmt.Sscan(u.Port(), &port); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("http://%s:%d", u.Hostname(), port+3)
}
