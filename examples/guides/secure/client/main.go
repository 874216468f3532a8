// Command client calls the secure bank, as the user whose certificate its environment names.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	cluster, err := pc.Connect(ctx, pc.ConnectOptions{})
	if err != nil {
		return err
	}
	defer cluster.Close()
	bank := cluster.Proxy("bank")

	var reply string
	if err := bank.Call(ctx, "deposit", &reply, 10); err != nil {
		return err
	}
	fmt.Println(reply)

	err = bank.Call(ctx, "freeze", &reply, "guido")
	if errors.Is(err, python.PermissionError) {
		fmt.Println("denied:", err)
		return nil
	}
	if err != nil {
		return err
	}
	fmt.Println(reply)
	return nil
}
