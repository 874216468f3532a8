// Command site is a web page that shows the sun.  Start several: each has all images, since it
// reads them from the topic.
package main

import (
	"context"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/pyro-cluster/pyro-cluster/examples/sun"
)

//go:embed index.html
var page []byte

func main() {
	address := flag.String("listen", "localhost:8080", "`address` of the page")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *address); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, address string) error {
	cluster, err := sun.Connect(ctx)
	if err != nil {
		return err
	}
	defer cluster.Close()
	client := cluster.Events
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	g := newGallery()
	http.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) { w.Write(page) })
	http.HandleFunc("GET /images", g.announce)
	http.HandleFunc("GET /images/{number}", g.show)

	ctx, cancel := context.WithCancelCause(ctx)
	go func() { cancel(g.fill(ctx, client)) }()
	server := &http.Server{
		ReadHeaderTimeout: 5 * time.Second,
		BaseContext:       func(net.Listener) context.Context { return ctx }, // ends the announcements
	}
	context.AfterFunc(ctx, func() { server.Close() })
	fmt.Printf("serving http://%s/\n", listener.Addr())
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return context.Cause(ctx)
}

// announce tells a page of each image as a server-sent event.  When the connection has broken, the
// browser connects again and says which one it had last.  So it misses none.
func (g *gallery) announce(w http.ResponseWriter, r *http.Request) {
	last, _ := strconv.ParseUint(r.Header.Get("Last-Event-ID"), 10, 64) // a new page has none
	w.Header().Set("Content-Type", "text/event-stream")
	for {
		number, image, err := g.after(r.Context(), last)
		if err != nil {
			return
		}
		fmt.Fprintf(w, "id: %d\ndata: {\"number\": %[1]d, \"taken\": %q, \"flare\": %t}\n\n", number, image.Taken.Format(time.RFC3339Nano), image.Flare)
		if err := http.NewResponseController(w).Flush(); err != nil {
			return
		}
		last = number
	}
}

func (g *gallery) show(w http.ResponseWriter, r *http.Request) {
	number, err := strconv.ParseUint(r.PathValue("number"), 10, 64)
	image, ok := g.image(number)
	if err != nil || !ok {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "image/png")
	w.Header().Set("Cache-Control", "max-age=3600")
	w.Write(image.PNG)
}
