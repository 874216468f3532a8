package console

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Facts are what a node tells about itself.  They go to the pages of the other nodes as JSON, so
// fields may be added, and keep their meaning.
type Facts struct {
	Started time.Time `json:"started"`
	// Disk and Free are the bytes of the file system with the data, and Data what the node itself
	// has there.  They are 0 if that cannot be told.
	Disk int64 `json:"disk"`
	Free int64 `json:"free"`
	Data int64 `json:"data"`
	// WritesWait is how long writes have waited at the leader without one being committed.
	WritesWait   time.Duration `json:"writes_wait"`
	LostEvents   int           `json:"lost_events"` // files with events that no node has
	Certificates []Certificate `json:"certificates"`
	Backup       *Backup       `json:"backup"` // nil if the node saves none
	Out          string        `json:"out"`    // why the node is out of the load; empty if it is not
	Calls        float64       `json:"calls"`  // a second, answered and passed on
	Connections  int           `json:"connections"`
	// Conditions are from [Options].Conditions.  They are nil if the node checks none, and else never.
	Conditions []naming.Condition `json:"conditions"`
}

// Certificate is one that a node uses, or an authority that it trusts.
type Certificate struct {
	Flag      string    `json:"flag"` // that names its file
	Subject   string    `json:"subject"`
	Expires   time.Time `json:"expires"`
	Authority bool      `json:"authority"`
}

// Backup says when a node has saved a backup.
type Backup struct {
	Every  time.Duration `json:"every"`
	Latest time.Time     `json:"latest"` // zero if there is none
}
