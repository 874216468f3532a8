package conductor

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/fsm"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// Definition says which servers form a replicated object, and how their state is replicated.
type Definition struct {
	Members []string `json:"members" pyro:"members"` // URIs of objects of the same class
	// Get names the method that returns the object's state, as plain data.  Set names the method
	// that replaces the state with a result of Get from any member.
	Get string `json:"get" pyro:"get"`
	Set string `json:"set" pyro:"set"`
	// Read lists read-only methods, in addition to those that the members declare themselves.  Only
	// one member runs such a call.
	Read []string `json:"read" pyro:"read"`
	// Mode is the replication mode.  Empty means [ModeActive] for a new object, and keeps the mode
	// of an existing one.
	Mode Mode `json:"mode,omitempty" pyro:"mode"`
	// Group names the object group whose servers are the members, in place of Members.
	Group string `json:"group,omitempty" pyro:"group"`
	// From is the member whose state a new object starts with.  Without it, the members must all
	// have the same state.
	From string `json:"from,omitempty" pyro:"from"`
	// CompareGroup applies that rule to a group, which otherwise starts with the state of its first member.
	// The command "replicate" sets it.  Sidecars and servers of pc.serve do not, since they join one by one.
	CompareGroup bool `json:"compare_group,omitempty" pyro:"compare_group"`
	// SeedSize is a sidecar's measure of the data that the object began with, or zero.  The nodes only
	// store it.
	SeedSize int `json:"seed_size,omitempty" pyro:"seed_size"`
	// Callable has the ids of the members, or the group, all of whose methods the author of the definition was allowed to call.
	// The nodes set it.  The leader identifies itself only to those servers, or anybody could call any server through it.
	Callable []string `json:"callable,omitempty" pyro:"callable"`
}

// settings are stored, as JSON, in the settings of the object's topic.
type settings struct {
	Definition
	// NextMode is the mode that the object is switching to, and Switch the random id of that switch.
	NextMode Mode   `json:"next_mode,omitempty"`
	Switch   uint64 `json:"switch,omitempty"`
	// Suspended keeps the nodes from using the members.  Package cluster sets it during a restore or a recovery.
	Suspended bool `json:"suspended,omitempty"`
	// StateLost says that the object was resumed after a restore from a backup that lacked its state.
	// AllowEmpty says that the operator has then allowed it to start with an initial object.  Both matter
	// only until it has a state again.
	StateLost  bool `json:"state_lost,omitempty"`
	AllowEmpty bool `json:"allow_empty,omitempty"`
}

// wasRestoredWithoutState reports whether the object lost its state in a restore.  The result is
// meaningful only if its log t has no state.
func (s *settings) wasRestoredWithoutState(t *fsm.Topic) bool {
	wasEmptied := t.Last > 0 && t.First > t.Last
	return s.StateLost || (s.Suspended && wasEmptied)
}

// sameEngine reports whether one engine can run the object under both settings.
func (s *settings) sameEngine(o *settings) bool {
	return s.Get == o.Get && s.Set == o.Set && slices.Equal(s.Read, o.Read) && s.mode() == o.mode() &&
		s.Suspended == o.Suspended && s.AllowEmpty == o.AllowEmpty
}

// switched returns the settings after the switch of modes.
func (s settings) switched() settings {
	s.Mode, s.NextMode, s.Switch = s.NextMode, "", 0
	return s
}

// isOnlyMode reports whether the definition changes the mode of an object, and nothing else.
func (d *Definition) isOnlyMode() bool {
	return d.Mode != "" && len(d.Members)+len(d.Read) == 0 && d.Get+d.Set+d.Group+d.From == ""
}

// hasPackageMethods reports whether the state methods are those of pc.serve, which speak the protocol
// of chain_member.go.
func (d *Definition) hasPackageMethods() bool { return d.Get == joinedGet }

// comparesStates reports whether the first state is read from all members, which must agree.
func (d *Definition) comparesStates() bool {
	return d.Group == "" || (d.CompareGroup && !d.hasPackageMethods())
}

// isOfPackage reports whether this is the definition that servers of pc.serve create by joining.
func (d *Definition) isOfPackage(object string) bool {
	return d.Group == object && d.Get == joinedGet && d.Set == joinedSet
}

// callableIDs returns the value of Callable for an author with these permissions.
func (d *Definition) callableIDs(mayCall func(method string) bool) (ids []string) {
	all := []string{d.Group}
	for _, text := range d.Members {
		uri, _ := python.ParseURI(text) // check has parsed it
		all = append(all, uri.Object)
	}
	for _, id := range all {
		if id != "" && !slices.Contains(ids, id) && mayCall(id+".*") {
			ids = append(ids, id)
		}
	}
	return ids
}

// getsToken reports whether the leader identifies itself to a member.  Any server can be added to a
// group, so there only the group's own name counts.
func (d *Definition) getsToken(member python.URI) bool {
	return !d.hasPackageMethods() && (d.Group == "" || d.Group == member.Object) && slices.Contains(d.Callable, member.Object)
}

// isURI reports whether text is a spelling of uri.
func isURI(text string, uri python.URI) bool {
	parsed, err := python.ParseURI(text)
	return err == nil && parsed == uri
}

// Mode is a replication mode.
type Mode string

const (
	// ModeActive is state machine replication: every member runs every call.  The class must be
	// deterministic.
	ModeActive Mode = "active"
	// ModePrimary is primary-backup replication: one member runs each call, and the resulting state
	// is committed.
	ModePrimary Mode = "primary"
)

// mode returns the mode of a stored definition.
func (d *Definition) mode() Mode { return cmp.Or(d.Mode, ModeActive) }

// definitionVersion is the format of a stored definition.
const definitionVersion = 1

// maxMembers bounds the number of servers to which the leader sends each call.
const maxMembers = 16

// check validates the definition.
func (d *Definition) check() error {
	switch {
	case d.mode() != ModeActive && d.mode() != ModePrimary:
		return fmt.Errorf("mode is %q, want primary or active", d.Mode)
	case d.isOnlyMode():
		return nil
	case d.Group != "" && len(d.Members) > 0:
		return errors.New("a group takes the place of listed members")
	case d.Get == "" || d.Set == "":
		return errors.New("want the names of two methods, that return the state and set it")
	case (len(d.Members) == 0 && d.Group == "") || len(d.Members) > maxMembers:
		return fmt.Errorf("%d members: want 1 to %d", len(d.Members), maxMembers)
	case slices.Contains(d.Read, d.Set):
		return fmt.Errorf("%s sets the state: it does not only read", d.Set)
	}
	seen := make(map[string]bool)
	for _, text := range d.Members {
		uri, err := python.ParseURI(text)
		if err != nil {
			return fmt.Errorf("member %s: want PYRO:object@host:port", text)
		}
		if uri.Protocol != python.ProtocolObject {
			return fmt.Errorf("member %s: want the address of an object, PYRO:object@host:port", text)
		}
		if seen[uri.String()] {
			return fmt.Errorf("member %s is there twice", text)
		}
		seen[uri.String()] = true
	}
	if from, err := python.ParseURI(d.From); d.From != "" && (err != nil || (d.Group == "" && !seen[from.String()])) {
		return errSourceIsNoMember(d.From)
	}
	return nil
}

func errSourceIsNoMember(from string) error {
	return fmt.Errorf("the state is to come from %s, which is no member: name one of the members with --from", from)
}

// checkFree returns an error if one of the members belongs to another object, since each object's
// resyncs would undo the other's calls.  It also refuses to replace a definition that a newer
// version wrote.
func (d *Definition) checkFree(name string, view *fsm.View) error {
	for t := range view.Topics(topicOf("")) {
		other, err := definitionIn(&t)
		if t.Name == topicOf(name) && !errors.Is(err, versions.ErrNewer) {
			continue
		}
		if err != nil {
			return err
		}
		if d.Group != "" && d.Group == other.Group {
			return fmt.Errorf("group %s belongs to %s: end that first", d.Group, objectOf(&t))
		}
		taken := other.endpointsIn(view, objectOf(&t))
		for _, m := range d.endpointsIn(view, name) {
			if slices.ContainsFunc(taken, func(o endpoint) bool { return o.uri == m.uri }) {
				return fmt.Errorf("member %s belongs to %s: end that first", m.uri, objectOf(&t))
			}
		}
	}
	return nil
}

// reads reports whether a call of these methods is read-only.  Reading an attribute has no methods,
// and is read-only.
func (d *Definition) reads(methods []string, contracts map[string]expose.Contract) bool {
	return !slices.ContainsFunc(methods, func(method string) bool {
		return method != d.Get && !slices.Contains(d.Read, method) && contracts[method].Repeat() != expose.ReadOnly
	})
}

func topicOf(object string) string { return naming.ReplicatedPrefix + object }

// definitionIn parses the definition in the settings of a topic.
func definitionIn(t *fsm.Topic) (Definition, error) {
	s, err := settingsIn(t)
	return s.Definition, err
}

func settingsIn(t *fsm.Topic) (settings, error) {
	var d settings
	err := versions.CheckJSON([]byte(t.Settings), definitionVersion)
	if err == nil {
		err = json.Unmarshal([]byte(t.Settings), &d)
	}
	if err != nil {
		return d, fmt.Errorf("conductor: definition of %s: %w", objectOf(t), err)
	}
	return d, nil
}

func objectOf(t *fsm.Topic) string { return strings.TrimPrefix(t.Name, naming.ReplicatedPrefix) }
