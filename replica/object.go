package replica

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonstate"
)

// Object is a Go value that saves and restores its state by its own methods, which are not exposed.  A value without
// both is saved as JSON, see [Serve].  Write them for a state that JSON cannot hold, to rebuild an index that is not
// saved, or to convert the state of an earlier build.
type Object interface {
	// Snapshot returns the whole state.  Equal states should give equal bytes, since replicas
	// compare them to detect divergence: [encoding/json] sorts maps, and [encoding/gob] does not.
	// No other method runs meanwhile.
	//
	// JSON leaves out unexported fields.  If the snapshot is the JSON of the object or of one of its
	// fields, [Serve] fails unless they have the tag json:"-".  So it does for a container such as
	// an atomic.Int64 or a list.List.  Other types of libraries and protobuf messages only cause a warning.
	Snapshot() ([]byte, error)
	// Restore replaces the state with one that Snapshot returned, perhaps on another machine.  It
	// must not retain the slice, nor anything of the earlier state: [encoding/json.Unmarshal] keeps
	// the entries of a map, so reset the object first.
	//
	// If an earlier build has saved the default JSON, Restore gets that as plain JSON: without the types
	// of values in an any, and without the names of time zones.  An embedded pointer is a member with the
	// name of its type, and a type that was saved by MarshalBinary is a string.
	//
	// The replica then calls Snapshot.  If that shows that Restore has kept old state or dropped
	// some, [Serve] fails.  If the bytes may differ for another reason, it only logs a warning.
	//
	// If another build has written the snapshot, and it is JSON, the replica looks for stored values
	// that are gone.  It calls Restore again without them.  If that changes the result, Restore has
	// moved or converted them.  Otherwise they would be lost, and the replica does not serve.
	// If the result varies by itself, as with random IDs, and has new values, it only logs a warning.
	Restore(state []byte) error
}

// asObject returns a value with its own Snapshot and Restore, or else with those of the default JSON.
func asObject(value any) (Object, error) {
	v := reflect.ValueOf(value)
	if value == nil || v.Kind() == reflect.Pointer && v.IsNil() {
		return nil, errors.New("the object is nil")
	}
	if object, ok := value.(Object); ok {
		return object, nil
	}
	if err := checkNoStateMethods(v.Type()); err != nil {
		return nil, err
	}
	state, err := jsonstate.New(value)
	if err != nil {
		return nil, err
	}
	return jsonObject{State: state}, nil
}

// checkNoStateMethods returns an error if a type that is no [Object] seems meant to be one.
func checkNoStateMethods(t reflect.Type) error {
	const want = "write both Snapshot() ([]byte, error) and Restore([]byte) error, or neither to save the object as JSON"
	if reflect.PointerTo(t).Implements(reflect.TypeFor[Object]()) {
		return fmt.Errorf("the object is a %s, but Snapshot or Restore needs a *%[1]s: pass a pointer", t)
	}
	var present []string
	for wanted := range reflect.TypeFor[Object]().Methods() {
		method := reflect.Zero(t).MethodByName(wanted.Name)
		if !method.IsValid() {
			continue
		}
		if method.Type() != wanted.Type {
			return fmt.Errorf("the method %s of %s is a %s: %s", wanted.Name, t, method.Type(), want)
		}
		present = append(present, wanted.Name)
	}
	if len(present) > 0 {
		return fmt.Errorf("%s has only the method %s: %s", t, present[0], want)
	}
	return nil
}

// jsonObject is an object without Snapshot and Restore of its own.
type jsonObject struct {
	*jsonstate.State
	isSameBuild bool // this build has written the snapshot that is to be loaded
}

// Load reads a snapshot without changing the object.
func (o jsonObject) Load(snapshot []byte) (install func(), losses []jsonstate.Loss, err error) {
	if o.isSameBuild {
		return o.Reload(snapshot)
	}
	return o.State.Load(snapshot)
}

// Restore drops no stored value.  [state.restoreSaved] also knows which losses are accepted.
func (o jsonObject) Restore(snapshot []byte) error {
	return (&state{object: o}).restoreSaved(snapshot, false)
}

// loadJSON reads a snapshot, and returns the function that makes it the state of the object.
func (s *state) loadJSON(o jsonObject, snapshot []byte) (install func(), err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("replica: panic in the unmarshaler of a field: %v", p)
		}
	}()
	install, losses, err := o.Load(snapshot)
	if err != nil {
		return nil, fmt.Errorf("replica: restore: %w", err)
	}
	return install, s.allowLosses(losses)
}
