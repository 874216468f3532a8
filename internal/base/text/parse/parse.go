// Package parse reads the values that people type in flags, variables and files.  docs/reference/cli.md#syntax
// lists the spellings.
//
// Every parser ignores surrounding white space.  An error says what is wanted and does not repeat
// the input, so that the caller can write `--keep is "1x": want ...`.
package parse

import (
	"errors"
	"fmt"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// Bool parses true, yes, on, 1 and their opposites and initials, in any case.
func Bool(s string) (bool, error) {
	switch strings.ToLower(textfile.Trim(s)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, errors.New("want true or false (or yes, no, on, off)")
}

// Choice returns the allowed word that s spells, in any case.  Python's name for the log level
// warn, "warning", is accepted as well.
func Choice(s string, allowed ...string) (string, error) {
	s = textfile.Trim(s)
	for _, word := range allowed {
		if strings.EqualFold(s, word) || (word == "warn" && strings.EqualFold(s, "warning")) {
			return word, nil
		}
	}
	return "", fmt.Errorf("want %s", strings.Join(allowed, ", "))
}

// List splits s at its commas and trims the items.  A blank s has none.
func List(s string) []string {
	if textfile.Trim(s) == "" {
		return nil
	}
	items := strings.Split(s, ",")
	for i := range items {
		items[i] = textfile.Trim(items[i])
	}
	return items
}
