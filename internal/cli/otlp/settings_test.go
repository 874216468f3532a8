package otlp

import (
	"compress/gzip"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testcert"
)

const prefix = "OTEL_EXPORTER_OTLP_"

func TestWhereSpansGo(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		flag      string
		variables variables
		want      string // the URL, and the header Authorization
	}{
		{"c:4318", nil, "http://c:4318/v1/traces"},
		{"https://c.example.org/otlp/", nil, "https://c.example.org/otlp/v1/traces"},
		{"https://c.example.org/v1/traces?key=1", nil, "https://c.example.org/v1/traces?key=1"},
		{"http://me:secret@c", nil, "http://c/v1/traces Basic bWU6c2VjcmV0"},
		{"c:4318", variables{prefix + "HEADERS": "authorization=Bearer%20x, b=2"}, "http://c:4318/v1/traces Bearer x"},
		{"c:4318", variables{prefix + "ENDPOINT": "http://other:4317", prefix + "PROTOCOL": "grpc"}, "http://c:4318/v1/traces"},
		{"", variables{prefix + "ENDPOINT": "http://c:4318/base/"}, "http://c:4318/base/v1/traces"},
		{"", variables{prefix + "ENDPOINT": "http://other", prefix + "TRACES_ENDPOINT": "https://c/spans"}, "https://c/spans"},
		{"", variables{"OTEL_TRACES_EXPORTER": "otlp", prefix + "HEADERS": "Authorization=a", prefix + "TRACES_HEADERS": "Authorization=b"}, "http://localhost:4318/v1/traces b"},
	} {
		var got string
		lost := exportSpan(t, Options{Endpoint: test.flag, Variables: test.variables}, func(r *http.Request) *http.Response {
			got = strings.TrimSpace(r.URL.String() + " " + r.Header.Get("Authorization"))
			return answer(http.StatusOK, "")
		})
		if got != test.want || lost != nil {
			t.Errorf("%+v: got %q, and the reports %q", test, got, lost)
		}
	}
}

func TestNoTracing(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		flag      string
		variables variables
		err       string
	}{
		{"", nil, ""},
		{"c:4318", variables{"OTEL_SDK_DISABLED": "TRUE"}, ""},
		{"", variables{prefix + "ENDPOINT": "http://c", "OTEL_SDK_DISABLED": "true"}, ""},
		{"", variables{prefix + "ENDPOINT": "http://c", "OTEL_TRACES_EXPORTER": "none"}, ""},
		{"4318", nil, "address 4318: missing port in address"},
		{"grpc://c:4317", nil, `"grpc://c:4317" is no http or https URL`},
		{"ftp://me:secret@c", nil, `"ftp://me:xxxxx@c" is no http or https URL`},
		{"c:4318", variables{prefix + "HEADERS": "secret"}, prefix + "HEADERS: want NAME=VALUE"},
		{"", variables{prefix + "ENDPOINT": "c:4318"}, prefix + `ENDPOINT: "c:4318" is no http or https URL`},
		{"", variables{prefix + "ENDPOINT": "me:secret@c:4318"}, prefix + "ENDPOINT: invalid URL"},
		{"", variables{prefix + "ENDPOINT": "http://c", prefix + "PROTOCOL": "grpc"}, prefix + `PROTOCOL is "grpc"`},
		{"", variables{"OTEL_TRACES_EXPORTER": "zipkin"}, `OTEL_TRACES_EXPORTER is "zipkin"`},
		{"https://c", variables{prefix + "CERTIFICATE": "settings_test.go"}, prefix + "CERTIFICATE: settings_test.go has no PEM certificate"},
		{"https://c", variables{prefix + "CLIENT_KEY": "key.pem"}, "set both, or neither"},
		{"https://c", variables{prefix + "CLIENT_CERTIFICATE": "missing.pem", prefix + "CLIENT_KEY": "key.pem"}, "missing.pem"},
	} {
		traces, err := StartWithVariables(t.Context(), Options{Endpoint: test.flag, Variables: test.variables})
		if traces != nil || (err == nil) != (test.err == "") {
			t.Errorf("%+v: got %v, %v", test, traces, err)
		}
		if err != nil && (!strings.Contains(err.Error(), test.err) || strings.Contains(err.Error(), "secret")) {
			t.Errorf("%+v: got %v", test, err)
		}
	}
}

func TestCollectorWithMutualTLS(t *testing.T) {
	t.Parallel()
	ca := testcert.New(t, "collector")
	cert, key := ca.Issue(t, "collector", "127.0.0.1")
	files, err := certs.Open(certs.Options{Cert: cert, Key: key, CA: ca.File})
	if err != nil {
		t.Fatal(err)
	}
	var requests atomic.Int32
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	server.TLS, server.Config.ErrorLog = files.Config(), slog.NewLogLogger(slog.DiscardHandler, 0)
	server.StartTLS()
	defer server.Close()

	v := variables{prefix + "ENDPOINT": server.URL}
	if lost := exportSpan(t, Options{Variables: v}, nil); lost == nil || requests.Load() != 0 {
		t.Errorf("without the CA: got %d requests, and the reports %q", requests.Load(), lost)
	}
	v[prefix+"CERTIFICATE"] = ca.File
	v[prefix+"CLIENT_CERTIFICATE"], v[prefix+"CLIENT_KEY"] = ca.Issue(t, "node")
	if lost := exportSpan(t, Options{Variables: v}, nil); lost != nil || requests.Load() != 1 {
		t.Errorf("with all files: got %d requests, and the reports %q", requests.Load(), lost)
	}

	// The files may have every form that docs/reference/cli.md#syntax allows.
	for _, name := range []string{"CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"} {
		text, err := os.ReadFile(v[prefix+name])
		if err != nil {
			t.Fatal(err)
		}
		edited := "\ufeff" + strings.ReplaceAll(string(text), "\n", "\r  ")
		v[prefix+name] = filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(v[prefix+name], []byte(edited), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if lost := exportSpan(t, Options{Variables: v}, nil); lost != nil || requests.Load() != 2 {
		t.Errorf("with a byte order mark, CR and indentation: got %d requests, and the reports %q", requests.Load(), lost)
	}
}

// OpenTelemetry's libraries read these from the process's environment.
func TestVariablesOfTheSDK(t *testing.T) {
	t.Setenv("OTEL_SERVICE_NAME", "broker")
	t.Setenv("OTEL_RESOURCE_ATTRIBUTES", "deployment.environment.name=staging")
	t.Setenv(prefix+"PROTOCOL", "http/json")
	t.Setenv(prefix+"COMPRESSION", "gzip")
	t.Setenv(prefix+"CERTIFICATE", testcert.New(t, "unused").File) // which means nothing for http
	var body []byte
	keepBody := func(r *http.Request) *http.Response {
		if unzipped, err := gzip.NewReader(r.Body); err == nil {
			body, _ = io.ReadAll(unzipped)
		}
		return answer(http.StatusOK, "")
	}
	exportSpan(t, Options{Endpoint: "c:4318"}, keepBody)
	for _, want := range []string{`"resourceSpans"`, `"broker"`, `"staging"`} {
		if !strings.Contains(string(body), want) {
			t.Errorf("got %q, want %s in it", body, want)
		}
	}
	body = nil
	t.Setenv("OTEL_TRACES_SAMPLER", "traceidratio")
	t.Setenv("OTEL_TRACES_SAMPLER_ARG", "0")
	if exportSpan(t, Options{Endpoint: "c:4318"}, keepBody); body != nil {
		t.Errorf("a sampler that takes nothing: got %q", body)
	}
}
