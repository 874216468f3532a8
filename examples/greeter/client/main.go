// Command client calls the object group "greeter".
package main

import (
	"context"
	"fmt"
	"log"

	pc "github.com/pyro-cluster/pyro-cluster"
)

func main() {
	ctx := context.Background()
	cluster, err := pc.Connect(ctx, pc.ConnectOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()
	greeter := cluster.Proxy("greeter")
	var hello string
	if err := greeter.Call(ctx, "say_hello", &hello, "Irmen"); err != nil {
		log.Fatal(err) // says whether the method ran, as far as that is known
	}
	fmt.Println(hello)
}
