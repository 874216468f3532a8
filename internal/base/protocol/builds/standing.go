// Package builds has what Go replicas and nodes tell each other about the builds of a replicated object.
//
// In active mode one build at a time runs the log, which it has claimed.  The replicas of other builds wait
// as standbys.  They join the group as unready members, so that nodes and clients of every release avoid
// them, and the text of their problem tells them from members whose health check fails.
package builds

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
)

// The variables with which an operator accepts what a replica would otherwise refuse.  Each has a list of
// NAME:VALUE, separated by commas, where NAME is that of the object.
const (
	AcceptReplay = "PCLUSTER_ACCEPT_REPLAY" // the value is the offset of the last call of another build to replay
	AcceptLoss   = "PCLUSTER_ACCEPT_LOSS"   // the value is the path of a stored field to drop
)

// MaxLength limits the name of a build, so that a [Standing] fits into a member's reason.  The name has no spaces.
const MaxLength = 48

// Standing says why a replica does not serve.  The zero value is that of a replica that serves.
type Standing struct {
	Build string // the replica's own
	// Since is the end of the log when a standby started.  It orders the standbys of different builds.
	Since uint64
	// Obstacle says why the replica cannot take over.  It is empty for a standby, which can.
	Obstacle string
}

// IsStandby reports whether the replica can take over.
func (s Standing) IsStandby() bool { return s.Build != "" && s.Obstacle == "" }

// IsBlocked reports whether the replica cannot take over.
func (s Standing) IsBlocked() bool { return s.Obstacle != "" }

// String returns the problem that the member reports, or "" if it serves.
func (s Standing) String() string {
	switch {
	case s.IsBlocked():
		return fmt.Sprintf("blocked %s: %s", s.Build, s.Obstacle)
	case s.IsStandby():
		return fmt.Sprintf("standby %s %d", s.Build, s.Since)
	}
	return ""
}

// Fits reports whether the nodes keep the whole text.
func (s Standing) Fits() bool { return len("unready: "+s.String()) <= 200 }

var standingText = regexp.MustCompile(`(?s)^(?:unready: )?(?:standby (\S+) (\d+)|blocked (\S+): (.+))$`)

// ParseStanding reads a member's problem or reason.  For any other text it returns the zero value.
func ParseStanding(reason string) Standing {
	match := standingText.FindStringSubmatch(reason)
	if match == nil {
		return Standing{}
	}
	since, _ := strconv.ParseUint(match[2], 10, 64) // A blocked replica has none.
	return Standing{Build: match[1] + match[3], Since: since, Obstacle: match[4]}
}

// Tail describes the calls of a log that no snapshot covers.
type Tail struct {
	Build string // the build that has run them; empty for a release up to 0.10
	Last  uint64 // the offset of the last one; zero if there is none
}

// Obstacle returns the obstacle of a replica that may not replay the tail.
func (t Tail) Obstacle() string { return fmt.Sprintf(tailFormat, t.Build, t.Last) }

const tailFormat = "no snapshot has the calls that build %s ran up to offset %d"

// Tail returns the calls that block the replica.  It reports false if they are not its obstacle.
func (s Standing) Tail() (t Tail, ok bool) {
	_, err := fmt.Sscanf(s.Obstacle, tailFormat, &t.Build, &t.Last)
	return t, err == nil
}

type standingKey struct{}

// WithStanding returns a context for naming.Serve, whose members then report the current standing.
func WithStanding(ctx context.Context, current func() Standing) context.Context {
	if watched, ok := ctx.Value(watchKey{}).(*func() Standing); ok {
		*watched = current
	}
	return context.WithValue(ctx, standingKey{}, current)
}

type watchKey struct{}

// WatchStanding returns a context for one call of replica.Serve, and a function that returns that replica's standing
// once it has joined its group.
func WatchStanding(ctx context.Context) (_ context.Context, current func() Standing) {
	watched := func() Standing { return Standing{} }
	return context.WithValue(ctx, watchKey{}, &watched), func() Standing { return watched() }
}

// StandingFrom returns the function that [WithStanding] has set, or nil.
func StandingFrom(ctx context.Context) func() Standing {
	current, _ := ctx.Value(standingKey{}).(func() Standing)
	return current
}
