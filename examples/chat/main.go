// Command chat joins a channel: lines of standard input go to all others in it, and theirs are
// printed.  chat.py is the same in Python.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/events"
)

var (
	nodes   = flag.String("ns", "", "a node of the cluster, in place of those of the environment")
	channel = flag.String("channel", "lobby", "channel to join")
	nick    = flag.String("nick", "gopher", "name to be known by")
)

// line is what travels: a dict for Python.
type line struct{ Nick, Text string }

func main() {
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	cluster, err := pc.Connect(ctx, pc.ConnectOptions{Nodes: strings.Fields(*nodes)})
	check(err)
	defer cluster.Close()
	heard, err := cluster.Events.Subscribe(ctx, events.SubscribeOptions{Topics: []string{"chat." + *channel}})
	check(err)
	fmt.Printf("*** %s is in %s\n", *nick, *channel)
	go func() {
		defer stop() // the end of the input, Ctrl-D, ends the chat as Ctrl-C does
		for in := bufio.NewScanner(os.Stdin); in.Scan(); {
			if err := cluster.Events.Publish(ctx, "chat."+*channel, line{*nick, in.Text()}); err != nil {
				fmt.Println("*** not sent, as far as is known:", err)
			}
		}
	}()
	show(ctx, heard)
}

func show(ctx context.Context, heard *events.Subscription) {
	for event, err := range heard.All(ctx) {
		if lost, ok := errors.AsType[*events.LostError](err); ok {
			fmt.Println("***", lost) // a node died, or this program was too slow: the chat goes on
			continue
		}
		var l line
		if err == nil {
			err = event.Decode(&l)
		}
		check(err)
		if l.Nick != *nick {
			fmt.Printf("<%s> %s\n", l.Nick, l.Text)
		}
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
