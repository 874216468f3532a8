package main

import (
	"fmt"
	"net/http"
	"net/http/pprof"
	"os"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

// profiler returns the handler for /debug/pprof/.
func profiler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", serveCommandLine)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	return mux
}

// serveCommandLine is [pprof.Cmdline] without the credentials in URLs.
func serveCommandLine(w http.ResponseWriter, _ *http.Request) {
	args := make([]string, len(os.Args))
	for i, arg := range os.Args {
		args[i] = arg
		if value, ok := strings.CutPrefix(arg, "--otlp="); ok {
			args[i] = "--otlp=" + env.RedactURL(value)
		} else if i > 0 && os.Args[i-1] == "--otlp" {
			args[i] = env.RedactURL(arg)
		}
	}
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprint(w, strings.Join(args, "\x00"))
}
