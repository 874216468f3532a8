package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"strings"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

func TestAccepted(t *testing.T) {
	t.Parallel()
	for header, want := range map[string]format{
		"":                                  asJSON,
		"*/*":                               asJSON,
		"text/event-stream":                 asEvents,
		"application/json, text/plain, */*": asJSON, // axios
		"text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8": asJSON, // browsers
		"application/json;q=0.5, text/csv":                                asCSV,
		"text/csv;q=0, application/x-ndjson;q=0.1":                        asLines,
		"image/png":        asJSON,
		"text/csv;q=x, ;;": asJSON,
	} {
		if got := accepted(header); got != want {
			t.Errorf("%q: got %q, want %q", header, formats[got].name, formats[want].name)
		}
	}
}

func TestTable(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ name, result, want string }{
		{"one value", `12.5`, "12.5"},
		{"none", `null`, ""},
		{"a list", `["a", 1, true, null]`, "a|1|TRUE|"},
		{"rows", `[["a", 1], ["b", [2, 3]]]`, "a;1|b;[2, 3]"},
		{"records", `[{"b": 1, "a": 2}, {"a": 3, "c": false}]`, "b;a;c|1;2;|;3;FALSE"},
		{"records and others", `[{"a": 1}, 2]`, `{"a": 1}|2`},
		{"a dict", `{"b": 1, "a": [2, "x"]}`, "b;1|a;2;x"},
		{"an address", `{"x": {"__class__": "Pyro5.core.URI", "state": ["PYRO", "o", null, "h", 1]}}`, "x;PYRO:o@h:1"},
		{"formulas", `["=1", "+49 30", "-5", "@x", "-", "a=b", "+1e3"]`, "'=1|'+49 30|-5|'@x|'-|a=b|+1e3"},
		{"formulas that look like numbers", `["-Inf", "+0x1p2", "-1-1", "-.5", "＝1", "\n=1"]`, "'-Inf|'+0x1p2|'-1-1|-.5|'＝1|'\n=1"},
		{"keys that differ by an apostrophe", `[{"=a": 1, "'=a": 2}]`, "'=a;'=a|1;2"},
		{"a large number", `[123456789012345678901234567890]`, "123456789012345678901234567890"},
	} {
		value, err := fromJSON([]byte(tt.result))
		if err != nil {
			t.Fatal(err)
		}
		var rows []string
		all, _ := table(value)
		for row := range all {
			rows = append(rows, strings.Join(row, ";"))
		}
		if got := strings.Join(rows, "|"); got != tt.want {
			t.Errorf("%s: got %s\nwant %s", tt.name, got, tt.want)
		}
	}
}

func TestSignature(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ text, query, want string }{
		{"(a: int, b: float = 1.5) -> str", "a=1&b=2", `[1,2]`},
		{"(a: int, b: float = 1.5) -> str", "b=2", `[{"b":2}]`},
		{"(arg1: str, arg2: int, /) -> None", "arg1=x&arg2=7", `["x",7]`},
		{"(*terms: float) -> float", "terms=1&terms=2", `[1,2]`},
		{"(a: str = \"x, (y\", *args, **kwargs)", "a=b&args=c&d=e", `["b","c",{"d":"e"}]`},
		{"(a: str = 'it\\'s', b: builtins.int = 1)", "a=b&b=5", `["b",5]`},
		{"(a: list[int], b: dict[str, int], c: int | None)", "a=1&b={\"x\":1}&c=4", `[[1],{"x":1},4]`},
		{"(a: list[tuple[int, str]])", "a=[[1,\"x\"]]", `[[[1,"x"]]]`},
		{"(a: Any, b: Item)", "a=1&b=2", `["1","2"]`},
		{"(a: int)", "a=1&a=2", `[["1","2"]]`},
		{"(a: bool, b: bool, c: bool)", "a=True&b=off&c=perhaps", `[true,false,"perhaps"]`},
		{"(a: int)", "a=123456789012345678901234567890", `[123456789012345678901234567890]`},
		{"no signature", "a=1&b=2&b=3", `[{"a":"1","b":["2","3"]}]`},
		{"(a: int", "a=1", `[{"a":"1"}]`},
	} {
		c := new(request)
		if err := c.readQuery(strings.ReplaceAll(tt.query, "\"", "%22")); err != nil {
			t.Fatal(err)
		}
		args, err := c.arguments(parseSignature(tt.text))
		if err != nil {
			t.Fatal(err)
		}
		for i, arg := range args {
			if d, ok := arg.(python.Dict); ok { // which encoding/json does not know
				args[i], _ = python.TextItems(d)
			}
		}
		if got, err := json.Marshal(args); err != nil || string(got) != tt.want {
			t.Errorf("%s with %s: got %s, %v\nwant %s", tt.text, tt.query, got, err, tt.want)
		}
	}
}

func TestPages(t *testing.T) {
	t.Parallel()
	loopback, outside := "127.0.0.1:9093", "10.0.0.5:9093"
	for _, tt := range []struct {
		name, origins        string
		local, host          string
		origin, site         string
		mayCall, isKnownHost bool
	}{
		{"no browser", "", loopback, "localhost:9093", "", "", true, true},
		{"typed by hand", "", loopback, "localhost:9093", "", "none", true, true},
		{"the gateway's own page", "", loopback, "localhost:9093", "http://localhost:9093", "same-origin", true, true},
		{"another port", "", loopback, "localhost:9093", "http://localhost:8000", "same-site", false, true},
		{"another site", "", loopback, "localhost:9093", "https://evil.example", "cross-site", false, true},
		{"an image of another site", "", loopback, "127.0.0.1:9093", "", "cross-site", false, true},
		{"a page without an address", "", loopback, "localhost:9093", "null", "cross-site", false, true},
		{"a site that may", "https://bank.example", loopback, "localhost:9093", "https://bank.example", "cross-site", true, true},
		{"one of two", "https://a.example,https://bank.example", loopback, "localhost:9093", "https://bank.example", "cross-site", true, true},
		{"all may", "*", loopback, "evil.example:9093", "https://evil.example", "cross-site", true, true},
		{"a name that points here", "", loopback, "evil.example:9093", "http://evil.example:9093", "same-origin", true, false},
		{"a proxy on this machine", "https://bank.example", loopback, "bank.example", "", "", true, true},
		{"this machine's name", "", loopback, "Node1.example.org.:9093", "", "", true, true},
		{"IPv6", "", "[::1]:9093", "[::1]:9093", "", "", true, true},
		{"from outside", "", outside, "any.example:9093", "", "", true, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			p, err := newPages(strings.FieldsFunc(tt.origins, func(r rune) bool { return r == ',' }), []string{"node1.example.org"})
			if err != nil {
				t.Fatal(err)
			}
			address, err := net.ResolveTCPAddr("tcp", tt.local)
			if err != nil {
				t.Fatal(err)
			}
			r := httptest.NewRequest(http.MethodGet, "/pyro/http.x/y", nil)
			r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, net.Addr(address)))
			r.Host = tt.host
			for name, value := range map[string]string{"Origin": tt.origin, "Sec-Fetch-Site": tt.site} {
				if value != "" {
					r.Header.Set(name, value)
				}
			}
			if err := p.checkCaller(r); (err == nil) != tt.mayCall {
				t.Errorf("may call: got %v, want %v", err, tt.mayCall)
			}
			if err := p.checkHost(r); (err == nil) != tt.isKnownHost {
				t.Errorf("host: got %v, want %v", err, tt.isKnownHost)
			}
			header := make(http.Header)
			p.announce(header, r)
			allowed := header.Get("Access-Control-Allow-Origin")
			if want := tt.origins != "" && (tt.origin != "" || !strings.Contains(tt.origins, ",")); (allowed != "") != want {
				t.Errorf("browsers are told that %q may read, want that: %v", allowed, want)
			}
			if headers := header.Get("Access-Control-Allow-Headers"); allowed != "" && !strings.Contains(headers, "traceparent") {
				t.Errorf("browsers may send %q, want traceparent too", headers)
			}
		})
	}
}

var update = flag.Bool("update", false, "write testdata/openapi.json")

// TestOpenAPI compares the description of an object with testdata/openapi.json, which
// openapi-spec-validator 0.9 has found valid.
func TestOpenAPI(t *testing.T) {
	t.Parallel()
	w := newTestbed(t, Options{CheckKey: func(key string) bool { return key == "sesame" }})
	status, body := w.get(t, "http.shop/$openapi", "X-Pyro-Gateway-Key", "sesame")
	if status != http.StatusOK {
		t.Fatalf("got %d %s", status, body)
	}
	var got, want any
	if err := json.Unmarshal([]byte(body), &got); err != nil {
		t.Fatal(err)
	}
	const path = "testdata/openapi.json"
	if *update {
		text, err := json.MarshalIndent(got, "", "  ")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, append(text, '\n'), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &want); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("the description differs from %s: run this test with -update, and look at the difference", path)
	}
}

// TestFailure: the status says whether it is safe to call again.
func TestFailure(t *testing.T) {
	t.Parallel()
	call := func(attempts int, outcome core.CallOutcome, err error) error {
		return &failover.CallError{Group: "g", Method: "m", Attempts: attempts, Outcome: outcome, Err: err}
	}
	unknownName := python.NamingError.New("unknown name: g")
	for _, tt := range []struct {
		name    string
		err     error
		status  int
		class   python.ExceptionClass
		outcome any
	}{
		{"an exception", python.ValueError.New("no"), 500, python.ValueError, nil},
		{"no such name", call(0, core.CallNotExecuted, unknownName), 500, python.NamingError, nil},
		{"no such name any more", call(1, core.CallNotExecuted, unknownName), 503, python.CommunicationError, "not executed"},
		{"no such method", &core.LocalError{Err: python.AttributeError.New("no")}, 500, python.AttributeError, nil},
		{"not in time", call(1, core.CallUnknown, context.DeadlineExceeded), 504, python.TimeoutError, "unknown"},
		{"nobody to call in time", call(0, core.CallNotExecuted, errors.Join(failover.ErrUnreachable, context.DeadlineExceeded)), 503, python.CommunicationError, "not executed"},
		{"broken", call(1, core.CallUnknown, io.ErrUnexpectedEOF), 502, python.ConnectionClosedError, "unknown"},
		{"a broken stream", &core.TransportError{Written: true, Err: io.EOF}, 502, python.ConnectionClosedError, "unknown"},
		{"stopped before the call", core.ErrClosed, 503, python.CommunicationError, "not executed"},
		{"stopped during the call", call(1, core.CallUnknown, core.ErrClosed), 502, python.ConnectionClosedError, "unknown"},
	} {
		status, e := failure(tt.err)
		if status != tt.status || e.Class != tt.class || e.Attributes["outcome"] != tt.outcome {
			t.Errorf("%s: got %d, %s, %v, want %d, %s, %v", tt.name, status, e.Class, e.Attributes["outcome"], tt.status, tt.class, tt.outcome)
		}
	}
}
