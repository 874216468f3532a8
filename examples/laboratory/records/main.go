// Command records serves the records of the laboratory:
//
//	records MEMBER
//
// Start it several times, with another member's name each: one server works, the others stand by.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"os"
	"slices"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/events"
	"github.com/pyro-cluster/pyro-cluster/replica"
)

// topic keeps every change of every record, on the disks of most nodes.
const topic = "laboratory.records"

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: records MEMBER")
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, member string) error {
	cluster, err := pc.Connect(ctx, pc.ConnectOptions{})
	if err != nil {
		return err
	}
	defer cluster.Close()
	if err := cluster.Events.CreateTopic(ctx, topic, events.TopicOptions{}); err != nil {
		return err
	}
	records := &Records{changes: cluster.Events, next: 1, all: map[string]Record{}}
	return pc.Serve(ctx, "records", records, pc.Options{
		Serial:     true, // one call at a time, so Records needs no lock
		ReadOnly:   []string{"all"},
		Idempotent: []string{"save"},
		Adjust: func(o *replica.Options) {
			o.Group.Member, o.Group.Primary = member, true // one server works
			o.Ready = func(uris map[string]python.URI) { fmt.Println("serving", uris["records"]) }
		},
	})
}

// Record is what the laboratory knows about a sample.
type Record struct {
	Name    string
	Version int // grows with each change of the record; 0 before the first
	Lines   []string
	Change  uint64 // counts the changes of all records
}

// Records is the object that workstations call. What it has in memory can be read from the topic
// again, so a server that takes over knows everything that was saved.
type Records struct {
	changes *events.Client
	next    uint64 // number of the first change that is not in all
	all     map[string]Record
}

// Save replaces the lines of a record that still has the given version, and returns the record as
// it is then. If somebody else was faster, the record is the other one's. The caller adds its line
// to that, and saves again (optimistic locking).
func (r *Records) Save(ctx context.Context, name string, version int, lines []string) (Record, error) {
	for {
		if r.all[name].Version == version {
			record := Record{Name: name, Version: version + 1, Lines: lines, Change: r.next}
			_, err := r.changes.AppendAt(ctx, topic, r.next, events.NewEvent{Key: name, Message: record})
			if err == nil {
				r.take(record)
				return record, nil
			}
			if _, conflict := errors.AsType[*events.ConflictError](err); !conflict {
				return Record{}, err
			}
		}
		// Another server has worked meanwhile, or another workstation was faster.
		if err := r.catchUp(ctx); err != nil {
			return Record{}, err
		}
		if r.all[name].Version != version {
			return r.all[name], nil
		}
	}
}

// All returns all records.
func (r *Records) All(ctx context.Context) ([]Record, error) {
	err := r.catchUp(ctx)
	return slices.Collect(maps.Values(r.all)), err
}

// catchUp reads the changes that other servers have saved.
func (r *Records) catchUp(ctx context.Context) error {
	for event, err := range r.changes.Replay(ctx, topic, r.next) {
		if err != nil {
			return err
		}
		var record Record
		if err := event.Decode(&record); err != nil {
			return err
		}
		r.take(record)
	}
	return nil
}

func (r *Records) take(record Record) {
	r.all[record.Name] = record
	r.next = record.Change + 1
}
