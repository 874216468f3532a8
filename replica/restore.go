package replica

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"reflect"
	"sync"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/jsonstate"
)

// A replica verifies each Restore by taking a snapshot afterwards.  If the bytes differ and
// [state.findFault] shows Restore to be wrong, it stops.  That conclusion holds only if the same build
// wrote the snapshot, since a new field changes the bytes too, and only if Snapshot is stable.

var errNotReproduced = errors.New("replica: Restore does not reproduce the snapshot that it was given")

// restoreAdvice completes the messages about errNotReproduced.
const restoreAdvice = "make Restore replace the whole state and load all that Snapshot saves; " +
	"json.Unmarshal keeps the old entries of a map, so reset the object first"

// The order of a map with two entries changes in one of eight iterations, so a few equal snapshots
// prove nothing.  The pauses add up to over a second, which exposes a timestamp.
const (
	stabilitySamples = 128
	stabilityPause   = 10 * time.Millisecond
)

const noTimeLimit time.Duration = math.MaxInt64

// buildID identifies a build: replicas with the same ID must encode equal states to equal bytes.
// Zero means unknown.
type buildID uint32

// identifyBuild combines the executable with the snapshot of the initial object.  The latter tells
// processes apart whose encodings depend on their settings or their machines.
func identifyBuild(initial []byte) buildID {
	program := executableSum()
	if program == nil {
		return 0
	}
	h := sha256.New()
	h.Write(program)
	h.Write(initial)
	return buildID(binary.BigEndian.Uint32(h.Sum(nil)))
}

// executableSum returns the checksum of the running program, or nil if that cannot be read.
var executableSum = sync.OnceValue(func() []byte {
	// On Linux this is the running program even if a deployment has replaced its file.
	file, err := os.Open("/proc/self/exe")
	if err != nil {
		path, _ := os.Executable()
		file, err = os.Open(path)
	}
	if err != nil {
		return nil
	}
	defer file.Close()
	h := sha256.New()
	if _, err := io.Copy(h, file); err != nil {
		return nil
	}
	return h.Sum(nil)
})

// restore replaces the state with a saved one.  After an error the object must not be served.  The error is a
// *lossError if this build would drop stored values, and a later restore may then succeed.
func (s *state) restore(all []byte) error {
	saved, err := decodeImage(all)
	if err != nil {
		return err
	}
	if err := s.restoreSaved(saved.object, s.hasWritten(saved)); err != nil {
		return err
	}
	s.caching.Lock()
	defer s.caching.Unlock()
	s.time, s.sum, s.votes, s.results = saved.time, saved.sum, saved.votes, saved.results
	s.newReplies, s.undo = nil, nil
	return nil
}

// hasWritten reports whether a saved state is known to come from this build.
func (s *state) hasWritten(saved *image) bool { return s.build != 0 && s.build == saved.build }

// restoreSaved restores the object, and verifies the result.
func (s *state) restoreSaved(snapshot []byte, isSameBuild bool) error {
	if o, isJSON := s.object.(jsonObject); isJSON {
		o.isSameBuild = isSameBuild
		install, err := s.loadJSON(o, snapshot)
		if err == nil {
			install()
		}
		return err
	}
	if !isSameBuild && jsonstate.IsSnapshot(snapshot) && !jsonstate.IsSnapshot(s.initial) {
		var err error
		if snapshot, err = jsonstate.Plain(snapshot); err != nil {
			return fmt.Errorf("replica: a build without Snapshot has saved a state that Restore cannot be given: %w. "+
				"The saved state is intact, so change that value with the earlier build", err)
		}
	}
	if err := s.restoreObject(snapshot); err != nil {
		return err
	}
	return s.verify(snapshot, isSameBuild)
}

func (s *state) restoreObject(snapshot []byte) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("replica: panic in Restore: %v", p)
		}
	}()
	if err := s.object.Restore(snapshot); err != nil {
		return fmt.Errorf("replica: restore: %w", err)
	}
	return nil
}

// verify returns an error if the object that was just restored certainly differs from the saved
// state.
func (s *state) verify(saved []byte, isSameBuild bool) error {
	again, err := s.snapshotObject()
	if err == nil && bytes.Equal(again, saved) {
		return nil
	}
	again = bytes.Clone(again) // Snapshot may reuse its buffer
	difference := fmt.Sprintf("Snapshot then returns %d bytes instead of %d, which differ from byte %d on",
		len(again), len(saved), commonPrefix(again, saved))
	if err != nil {
		difference = fmt.Sprintf("Snapshot then fails: %v", err)
	}

	if !isSameBuild && err == nil {
		if err := s.checkLosses(saved, again); err != nil {
			return err
		}
	}
	switch {
	case isSameJSON(again, saved):
		s.logger.Warn("Restore has normalized the snapshot, as JSON does with invalid UTF-8, "+
			"or with a struct or a large integer in an any", slog.String("difference", difference))
		return nil
	case isPermutation(again, saved), isGob(saved), isSameBuild && s.varies(again, noTimeLimit):
		s.logger.Warn("Snapshot is not deterministic, so Restore cannot be verified")
		s.isUnverifiable = true
		return nil
	case !isSameBuild:
		s.logger.Warn("Restore does not reproduce a snapshot of another or an unknown build. "+
			"That is expected if the state has a new layout; otherwise "+restoreAdvice, slog.String("difference", difference))
		return nil
	}

	fault := difference
	if err == nil {
		fault = s.findFault(saved, again)
	}
	if fault == "" {
		s.logger.Warn("Restore does not reproduce the snapshot. That is expected if the encoding normalizes a value; "+
			"otherwise state is lost: "+restoreAdvice, slog.String("difference", difference))
		return nil
	}
	return fmt.Errorf("%w, although this build wrote it (%s): %s. The saved state is intact, and a corrected build starts from it",
		errNotReproduced, fault, restoreAdvice)
}

// checkLosses returns a *lossError if the object's own Restore drops values that another build has saved as JSON.  got
// is the object's snapshot after it has restored saved.
func (s *state) checkLosses(saved, got []byte) error {
	hasTried := false
	losses := jsonstate.Dropped(reflect.TypeOf(s.object), saved, got, func(trial []byte) ([]byte, error) {
		hasTried = true
		s.restoreInitial()
		return s.reload(trial)
	})
	if hasTried {
		s.restoreInitial()
		if err := s.restoreObject(saved); err != nil {
			return err
		}
	}
	return s.allowLosses(losses)
}

// restoreInitial resets the fields that a Restore leaves alone when a snapshot lacks them.
func (s *state) restoreInitial() {
	if s.initial != nil {
		_ = s.restoreObject(s.initial) // The Restore that follows decides.
	}
}

// varies reports whether repeated snapshots of the idle object ever differ from the given snapshot.
// It takes at least one, and stops early when the time limit has passed.
func (s *state) varies(snapshot []byte, limit time.Duration) bool {
	began := time.Now()
	for range stabilitySamples {
		if next, _ := s.snapshotObject(); !bytes.Equal(next, snapshot) {
			return true
		}
		if time.Since(began) >= limit {
			break
		}
		time.Sleep(stabilityPause)
	}
	return false
}

// isPermutation reports whether a and b have the same bytes in some order.  A hash table may keep
// one arbitrary order for its whole lifetime, which [state.varies] would not detect.
func isPermutation(a, b []byte) bool {
	var surplus [256]int
	for _, c := range a {
		surplus[c]++
	}
	for _, c := range b {
		surplus[c]--
	}
	return surplus == [256]int{}
}

// isGob reports whether package gob wrote a snapshot.  It numbers types in the order in which a
// process first encodes them, so its bytes may be stable within each process and differ between them.
func isGob(snapshot []byte) bool {
	return gob.NewDecoder(bytes.NewReader(snapshot)).DecodeValue(reflect.Value{}) == nil // discards the value
}

func commonPrefix(a, b []byte) (length int) {
	for length < min(len(a), len(b)) && a[length] == b[length] {
		length++
	}
	return length
}

// check returns an error if the object cannot restore a state.  It tries a copy first, to leave the
// object as it is: a Restore such as json.Unmarshal may be right only for the initial object.
func (s *state) check(all []byte) error {
	if o, isJSON := s.object.(jsonObject); isJSON {
		saved, err := decodeImage(all)
		if err == nil {
			o.isSameBuild = s.hasWritten(saved)
			_, err = s.loadJSON(o, saved.object)
		}
		return err
	}
	if trial, ok := s.initialCopy(); ok && trial.restore(all) == nil {
		return nil
	}
	return s.restore(all)
}

// initialCopy restores the initial state in a zero object.  It reports false if there is no such
// object, or if it blocks.  Only this step has a timeout, since a large state may load for longer.
func (s *state) initialCopy() (*state, bool) {
	var object Object
	_, ok := s.inBlank(func(blank *state) ([]byte, error) {
		// If these fail, the zero value has to do.
		_ = blank.restoreObject(s.initial)
		_, _ = blank.snapshotObject()
		object = blank.object
		return nil, nil
	})
	if !ok {
		return nil, false
	}
	return &state{object: object, initial: s.initial, build: s.build, policy: s.policy, logger: s.logger}, true
}
