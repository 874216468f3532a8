// Package jobview describes what a consumer group does at one moment.  The event broker collects it, and
// the web UI shows it.
package jobview

import (
	"context"
	"errors"
	"time"
)

// MaxListed bounds each list of jobs.  The counts beside the lists cover all jobs.
const MaxListed = 20

// ErrUnknownGroup means that the topic, or its consumer group of that name, does not exist.
var ErrUnknownGroup = errors.New("unknown consumer group")

// Query selects a consumer group.
type Query struct {
	Topic, Group string
	// LettersBefore selects the dead letters with lower offsets.  0 selects the latest.
	LettersBefore uint64
}

// Source has the consumer groups of a cluster.  Its methods have the permissions of the caller of ctx.
type Source interface {
	ConsumerGroup(ctx context.Context, q Query) (*Group, error)
	// Requeue requeues the dead letter with the given id, or all dead letters if id is empty.  It
	// returns the number of requeued jobs.
	Requeue(ctx context.Context, topic, group, id string) (int, error)
}

// Inspector reads the state of the consumer groups at one broker.
type Inspector interface {
	// ConsumerGroup describes a consumer group, with the permissions of the caller of ctx.
	ConsumerGroup(ctx context.Context, q Query) (*Group, error)
	// FirstAttempts returns, in order, the offsets of the events that the workers of a subscription are
	// handling for the first time.  It returns nil on a follower, and does no I/O.
	FirstAttempts(topic, subscription string) []uint64
	// WorkerPresence returns a snapshot of which consumer groups have a worker.  Only the leader knows.
	WorkerPresence() (hasWorker func(topic, subscription string) bool)
}

// Group is a consumer group.
type Group struct {
	MaxAttempts int // 0 means no limit

	// Work is nil if the leader does not answer.  Running jobs then count as ready.
	Work *Work

	Ready, Delayed uint64 // Ready jobs wait for a worker; Delayed jobs are not due yet
	Waiting        []Job  // the first ready jobs and the first delayed jobs

	DeadTopic    string
	DeadLetters  uint64
	Letters      []Letter // the latest first
	HidesLetters bool     // the caller may not subscribe to DeadTopic
	OlderLetters uint64   // Query.LettersBefore for the next page, or 0
}

// Work is the part of a group's state that only the leader knows.  It is sent to other nodes as
// JSON, so fields may be added but must keep their meaning.
type Work struct {
	WorkerCount int      `json:"worker_count"`
	Workers     []Worker `json:"workers"`
	Running     []Job    `json:"running"` // longest-running first
	// Offsets lists the offsets of all running jobs, in order.
	Offsets []uint64 `json:"offsets"`
}

// Worker is a subscriber of a consumer group.
type Worker struct {
	Name      string        `json:"name"`    // chosen by the worker; may be empty
	Address   string        `json:"address"` // where it connects from, or the URI of a callback
	Identity  string        `json:"identity"`
	Connected time.Duration `json:"connected"` // time connected to the current leader
	Away      bool          `json:"away"`      // disconnected; its jobs stay assigned for a moment
	Silent    bool          `json:"silent"`    // connected, but has sent nothing for its ack_wait
	Running   int           `json:"running"`
}

// Job is an event that its consumer group has not finished.
type Job struct {
	Offset  uint64 `json:"offset"`
	Attempt int    `json:"attempt"` // the running or next attempt, counted from 1

	Worker string        `json:"worker"` // who runs the job; empty if it began under an earlier leader
	Age    time.Duration `json:"age"`    // time spent running, or waiting for a worker
	DueIn  time.Duration `json:"-"`      // time until a delayed job is due

	Content `json:"-"`
}

// Letter is a dead letter.
type Letter struct {
	LetterID string
	Offset   uint64 // offset in the dead-letter topic
	Died     time.Time
	Attempts int
	Error    string
	Content
}

// Content is what a job was published with.
type Content struct {
	ID string
	// Message is the decoded message.  If the broker has left it out, Omitted gives the reason.
	Message any
	Omitted string
}
