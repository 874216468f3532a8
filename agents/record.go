package agents

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// The entries of the name server, and their tags.
const (
	prefix    = "agent."         // prefix of the names of agents
	agentTag  = "agents:agent"   // marks the entry of an agent
	hostTag   = "agents:host"    // marks the entry of a host
	atTag     = "agents:at:"     // followed by the name of the host
	recordTag = "agents:record:" // followed by the record as JSON

	firstStepTag = "agents:first-step" // a host of 0.10 sets [record].FirstStep only while all hosts have this tag
)

// Status is the lifecycle state of an agent.
type Status string

// The states of an agent.
const (
	Running Status = "running" // running, or queued to run
	Waiting Status = "waiting" // waiting for a call or a timer
	Ended   Status = "ended"
	Failed  Status = "failed" // see [Agent].Reason
)

func (s Status) isFinal() bool { return s == Ended || s == Failed }

// recordVersion is the format of a record, and of what it refers to in the topics.
const recordVersion = 1

// record is the stored description of an agent.
type record struct {
	Module hash   `json:"module"`
	Code   blob   `json:"code"`
	Signer string `json:"signer"`          // who has signed the module
	Owner  string `json:"owner,omitempty"` // name of the client that sent the agent, if it has one
	Status Status `json:"status"`
	Reason string `json:"reason,omitempty"`
	Step   uint64 `json:"step"`            // FirstStep plus the number of saved states
	Tries  int    `json:"tries,omitempty"` // how many hosts died in this step
	Saved  int64  `json:"saved"`           // time of the last save, in milliseconds since 1970
	Wake   int64  `json:"wake,omitempty"`  // time at which a waiting agent's timer fires
	State  []byte `json:"state,omitempty"` // the state, unless it is large; see storeState

	// A large state is stored at Base, as of the time Based.  The changes since then are a patch,
	// which is in State, or at Patch if it is large too.
	Base  blob  `json:"base,omitzero"`
	Based int64 `json:"based,omitempty"`
	Patch blob  `json:"patch,omitzero"`

	// FirstStep is the Step at which the agent was sent; see [Host.send].
	//
	// Stored data: records that a host of 0.7 or earlier has written lack it, so idempotency keys must
	// not depend on it.
	FirstStep uint64 `json:"first_step,omitempty"`

	// CodeStored is the time at which Code was stored.  A new agent has none, and Saved then stands
	// in for it.
	//
	// Stored data: records that a host of 0.7 or earlier has written have none either.
	CodeStored int64 `json:"code_stored,omitempty"`

	at string // the host; stored in a tag of its own
}

// savedStates returns the step that the agent and its owner see.
func (r *record) savedStates() uint64 { return r.Step - r.FirstStep }

func (r *record) tags() ([]string, error) {
	text, err := json.Marshal(r)
	return []string{agentTag, atTag + r.at, recordTag + string(text)}, err
}

// parseRecord reads the tags of an agent's entry.
func parseRecord(tags []string) (*record, error) {
	r := &record{}
	found := false
	for _, tag := range tags {
		if at, ok := strings.CutPrefix(tag, atTag); ok {
			r.at = at
		}
		if text, ok := strings.CutPrefix(tag, recordTag); ok {
			err := versions.CheckJSON([]byte(text), recordVersion)
			if err == nil {
				err = json.Unmarshal([]byte(text), r)
			}
			if err != nil {
				return nil, fmt.Errorf("agents: read the entry of an agent: %w", err)
			}
			found = true
		}
	}
	if !found || r.at == "" {
		return nil, fmt.Errorf("agents: the entry is none of an agent: it has the tags %q", tags)
	}
	return r, nil
}

// Agent is the public status of an agent.
type Agent struct {
	ID     string    `json:"id"`
	At     string    `json:"at"` // the agent's current host
	Status Status    `json:"status"`
	Reason string    `json:"reason"` // why it has failed
	Signer string    `json:"signer"`
	Step   uint64    `json:"step"`  // number of saved states
	Saved  time.Time `json:"saved"` // time of the last save
}

func agentOf(e naming.Entry) (Agent, error) {
	r, err := parseRecord(e.Tags)
	if err != nil {
		return Agent{}, err
	}
	return Agent{strings.TrimPrefix(e.Name, prefix), r.at, r.Status, r.Reason, r.Signer, r.savedStates(), time.UnixMilli(r.Saved)}, nil
}

func isHost(e naming.Entry) bool { return slices.Contains(e.Tags, hostTag) }
