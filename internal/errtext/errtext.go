// Package errtext prepares the text of an error for people.
package errtext

import "regexp"

// packagePrefix matches the name with which a Go package begins its errors, at the start of a clause.
var packagePrefix = regexp.MustCompile(`(^|: |\n|\) )(?:(?:agents|auth|cluster|conductor|core|events|failover|fsm|naming|pipeline|replica|report|segments): )+`)

// Plain removes the names of Go packages, which mean nothing to users of the program.
func Plain(text string) string { return packagePrefix.ReplaceAllString(text, "$1") }
