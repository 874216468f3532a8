package nameserver_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"sync"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/naming"
	"github.com/pyro-cluster/pyro-cluster/naming/nameserver"
)

// Nodes answer the broadcasts by which Pyro's clients search.
func ExampleRespond() {
	conn, err := net.ListenPacket("udp4", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() {
		uri := python.URI{Protocol: "PYRO", Object: naming.ObjectID, Host: "n1.example", Port: 9090}
		if err := nameserver.Respond(ctx, conn, uri, func() bool { return true }); !errors.Is(err, context.Canceled) {
			log.Print(err)
		}
	})

	client, err := net.Dial("udp4", conn.LocalAddr().String())
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	fmt.Fprint(client, "GET_NSURI")
	reply := make([]byte, 100)
	n, err := client.Read(reply)
	fmt.Println(string(reply[:n]), err)
	cancel()
	work.Wait()
	// Output: PYRO:Pyro.NameServer@n1.example:9090 <nil>
}
