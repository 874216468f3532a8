// Command locks adds to a number in a file, one program at a time:
//
//	go run ./examples/locks number.txt 100
package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"strconv"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

func main() {
	file := os.Args[1]
	times, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	ctx := context.Background()
	cluster, err := pc.Connect(ctx, pc.ConnectOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()
	for range times {
		if err := addLocked(ctx, cluster.Names, file); err != nil {
			log.Fatal(err)
		}
	}
}

// addLocked waits until this program holds the lock, and adds 1.
func addLocked(ctx context.Context, ns *naming.Client, file string) error {
	lock, err := ns.Lock(ctx, "number", naming.LockOptions{})
	if err != nil {
		return err
	}
	working, cancel := lock.Context(ctx) // ends when the lock is lost
	defer cancel()
	return errors.Join(add(working, file, lock.Fence), lock.Unlock(ctx))
}

// add increments the number.  It refuses a program that has lost the lock without knowing it, because a
// later holder has then written a higher fencing token.
func add(ctx context.Context, file string, fence uint64) error {
	var number int
	var highest uint64
	text, err := os.ReadFile(file)
	if err == nil {
		_, err = fmt.Sscan(string(text), &number, &highest)
	}
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return err
	case fence < highest:
		return fmt.Errorf("fence %d has been replaced by %d", fence, highest)
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return os.WriteFile(file, fmt.Appendf(nil, "%d %d\n", number+1, fence), 0o644)
}
