// Package versions recognizes stored data and peers of another version of the program.
// cluster/DESIGN.md#stored-formats lists the formats and their version marks.
package versions

import (
	"encoding/json"
	"errors"
	"fmt"
)

// ErrNewer is the error for data in a format that this program does not know yet.  The data is not
// corrupt: leave it as it is, and never advise deleting it.
var ErrNewer = errors.New("written by a newer version of pyro-cluster")

// Check returns an error that wraps [ErrNewer] if a format version is above the newest known one.
//
// Stored data: what has no version mark, for which found is 0, is version 1.
func Check(found, known uint64) error {
	if found > known {
		return fmt.Errorf("%w (format version %d, this program reads up to %d)", ErrNewer, found, known)
	}
	return nil
}

// CheckJSON is [Check] for the key "version" of a JSON object.  Call it before decoding the object,
// whose other keys may have changed their types.  Malformed JSON is left for the decoder to report.
func CheckJSON(text []byte, known uint64) error {
	var mark struct{ Version json.RawMessage }
	if json.Unmarshal(text, &mark) != nil || mark.Version == nil {
		return nil
	}
	var found uint64
	if json.Unmarshal(mark.Version, &found) != nil || found == 0 {
		return fmt.Errorf(`"version" is %.40s, want a whole number from 1`, mark.Version)
	}
	return Check(found, known)
}

// Reasons why a peer is unreachable.  They are sent in a node's health report, where the cluster's
// status recognizes them.
const (
	OlderProtocol = "this peer runs an older protocol: stop all nodes, then start the new version"
	NewerProtocol = "this peer runs a newer protocol: stop all nodes, then start the new version"
)

// EndHold is appended to the advice to upgrade all nodes, in the error of a feature that needs a
// newer log format.
const EndHold = ", and restart those that have --hold-format without it"
