package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/failover"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// service keeps the ids of its writes.
type service struct {
	mu        sync.Mutex
	ids       []string
	unsavable bool
}

// Write does an action and keeps the id.
func (s *service) Write(ctx context.Context, id, action string, arg any) (string, error) {
	if err := act(ctx, id, action, arg); err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ids = append(s.ids, id)
	s.unsavable = s.unsavable || action == "unsavable"
	return id, nil
}

// Notify is Write as a one-way method.
func (s *service) Notify(ctx context.Context, id, action string, arg any) error {
	_, err := s.Write(ctx, id, action, arg)
	return err
}

// Read does an action and keeps nothing.
func (s *service) Read(ctx context.Context, id, action string, arg any) (string, error) {
	return id, act(ctx, id, action, arg)
}

func (s *service) Echo(value any) any { return value }

func (s *service) Kept() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string{}, s.ids...)
}

func (s *service) Snapshot() ([]byte, error) {
	if exists(fmt.Sprint("slow-snapshot-", *member)) {
		time.Sleep(2 * time.Second)
	}
	if s.unsavable {
		return nil, errors.New("the state has an unsavable value")
	}
	return json.Marshal(s.Kept())
}

func (s *service) Restore(state []byte) error {
	s.ids, s.unsavable = nil, false
	return json.Unmarshal(state, &s.ids)
}

// Version 2 has Added in place of Removed, and its Changed is no longer read-only.
type (
	version1 struct{ service }
	version2 struct{ service }
)

func (s *version1) Removed(ctx context.Context, id, action string, arg any) (string, error) {
	return s.Write(ctx, id, action, arg)
}

func (s *version1) Changed(ctx context.Context, id, action string, arg any) (string, error) {
	return s.Read(ctx, id, action, arg)
}

func (s *version2) Added(ctx context.Context, id, action string, arg any) (string, error) {
	return s.Write(ctx, id, action, arg)
}

func (s *version2) Changed(ctx context.Context, id, action string, arg any) (string, error) {
	return s.Write(ctx, id, action, arg)
}

// act does one of the actions that the suite's calls_test.go describes.
func act(ctx context.Context, id, action string, arg any) error {
	record("id", id+"="+core.StableCallID(ctx))
	record("start", id)
	defer record("end", id)
	switch action {
	case "", "unsavable":
	case "sleep", "hold":
		time.Sleep(time.Duration(arg.(int64)) * time.Millisecond)
	case "gate":
		for !exists(arg.(string)) {
			time.Sleep(20 * time.Millisecond)
		}
	case "raise":
		return python.ValueError.New("%s", id)
	case "raise on":
		if arg == int64(*member) {
			return python.ValueError.New("%s", id)
		}
		time.Sleep(20 * time.Millisecond)
	case "panic":
		panic(id)
	case "exit":
		runtime.Goexit()
	case "call":
		return writeTwice(ctx, arg.(string), id)
	default:
		return fmt.Errorf("unknown action %q", action)
	}
	return nil
}

// health does what the suite's health_test.go has written to the member's file.
func health(context.Context) error {
	for {
		switch how, _ := os.ReadFile(filepath.Join(*dir, fmt.Sprint("health-", *member))); string(how) {
		case "fail":
			return errors.New("no database")
		case "panic":
			panic("no database")
		case "hang":
			time.Sleep(20 * time.Millisecond)
		default:
			return nil
		}
	}
}

func exists(file string) bool {
	_, err := os.Stat(filepath.Join(*dir, file))
	return err == nil
}

func writeTwice(ctx context.Context, name, id string) error {
	ns, err := naming.NewClient(nodes, client)
	if err != nil {
		return err
	}
	defer ns.Close()
	other := failover.New(name, ns, failover.Options{Proxy: client.Proxy})
	defer other.Close()
	return errors.Join(other.Call(ctx, "write", nil, id+".1", "", nil), other.Call(ctx, "write", nil, id+".2", "", nil))
}

func record(event, id string) {
	journal, err := os.OpenFile(filepath.Join(*dir, "journal"), os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		defer journal.Close()
		_, err = fmt.Fprintln(journal, event, id, *member)
	}
	if err != nil {
		log.Fatal(err)
	}
}
