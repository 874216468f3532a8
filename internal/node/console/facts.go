package console

import (
	"time"

	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Facts are a node's report about itself.  They are sent to other nodes as JSON, so fields may be
// added but must keep their meaning.
type Facts struct {
	Started time.Time `json:"started"`
	// Disk and Free are the size and the free space of the data's file system, and Data is the size
	// of the node's data, all in bytes.  They are 0 if unknown.
	Disk int64 `json:"disk"`
	Free int64 `json:"free"`
	Data int64 `json:"data"`
	// WritesWait is how long writes have waited at the leader without one being committed.
	WritesWait   time.Duration `json:"writes_wait"`
	LostEvents   int           `json:"lost_events"` // number of event files that no node has
	Certificates []Certificate `json:"certificates"`
	Backup       *Backup       `json:"backup"` // nil if the node makes no backups
	Out          string        `json:"out"`    // why the node is drained; empty if it is not
	Calls        float64       `json:"calls"`  // calls per second, served and forwarded
	Connections  int           `json:"connections"`
	// Conditions come from [Options].Conditions.  They are nil only if the node checks none.
	Conditions []naming.Condition `json:"conditions"`
}

// Certificate is a certificate that a node uses, or a CA that it trusts.
type Certificate struct {
	Flag      string    `json:"flag"` // the flag that names its file
	Subject   string    `json:"subject"`
	Expires   time.Time `json:"expires"`
	Authority bool      `json:"authority"`
}

// Backup says when a node has saved a backup.
type Backup struct {
	Every  time.Duration `json:"every"`
	Latest time.Time     `json:"latest"` // zero if there is none
}
