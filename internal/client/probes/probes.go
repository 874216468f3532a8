// Package probes serves the HTTP paths by which an orchestrator checks a program.
package probes

import (
	"fmt"
	"net"
	"net/http"
	"time"
)

// Serve serves /livez, /readyz and /metrics until stop is called.  ready returns why the program is not
// ready, or nil.  metrics may be nil.
func Serve(ln net.Listener, ready func() error, metrics http.Handler) (stop func()) {
	mux := http.NewServeMux()
	if metrics != nil {
		mux.Handle("GET /metrics", metrics)
	}
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := ready(); err != nil {
			http.Error(w, "not ready: "+err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute}
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(ln) // returns at Close; after any other error the liveness probe fails
	}()
	return func() {
		server.Close()
		<-served
	}
}
