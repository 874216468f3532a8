package outcomes

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

const (
	maxNames = 8   // limit of names per tally
	maxCount = 1e9 // highest count of one class in one report
)

// The error classes for denials, and for failures that have no exception.
const (
	Denied          = "PermissionError"
	Late            = "TimeoutError"
	NotExecuted     = "NotExecuted"
	OutcomeUnknown  = "OutcomeUnknown"
	NotAcknowledged = "NotAcknowledged"
	Rejected        = "Rejected"
	otherClass      = "Exception"
)

// isClass matches only identifiers, so that an error message cannot pass for a class.  The Python
// package has the same expression.
var isClass = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]{0,63}$`).MatchString

// Class returns the name of a class of errors without its module, or "Exception" if it is no plain name.
func Class(name string) string {
	name = name[strings.LastIndexByte(name, '.')+1:]
	if !isClass(name) {
		return otherClass
	}
	return strings.Clone(name) // a substring could keep a long message in memory
}

// Tally counts by name, and keeps only a few names.  The zero value is ready.
type Tally map[string]float64

// Add counts a name.  In a full tally, a new name replaces the rarest name and inherits its count.
// So the sum stays right, and a frequent name cannot be crowded out (Metwally's Space-Saving
// algorithm).
func (t *Tally) Add(name string, count float64) {
	if count <= 0 {
		return
	}
	if *t == nil {
		*t = Tally{}
	}
	if _, isKnown := (*t)[name]; !isKnown && len(*t) >= maxNames {
		rarest := t.ranked()[len(*t)-1]
		count += (*t)[rarest]
		delete(*t, rarest)
	}
	(*t)[name] += count
}

// Sum returns the total of all names.
func (t Tally) Sum() (sum float64) {
	for _, count := range t {
		sum += count
	}
	return sum
}

// Check returns an error unless a tally from another program has a few classes with sensible counts.
func (t Tally) Check() error {
	if len(t) > maxNames {
		return fmt.Errorf("it has %d classes of errors, want at most %d", len(t), maxNames)
	}
	for class, count := range t {
		if !isClass(class) {
			return fmt.Errorf("%.70q is no name of a class", class)
		}
		if !(count >= 1 && count <= maxCount) {
			return fmt.Errorf("the count of %s is %g, want 1 to %g", class, count, maxCount)
		}
	}
	return nil
}

// Merge adds another tally.
func (t *Tally) Merge(o Tally) {
	for name, count := range o {
		t.Add(name, count)
	}
}

func (t Tally) scale(factor float64) {
	for name := range t {
		t[name] *= factor
	}
}

// ranked returns the names, the most frequent first.
func (t Tally) ranked() []string {
	return slices.SortedFunc(maps.Keys(t), func(a, b string) int {
		return cmp.Or(cmp.Compare(t[b], t[a]), cmp.Compare(a, b))
	})
}
