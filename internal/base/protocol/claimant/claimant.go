// Package claimant names the process that asks for a lock or works on a job.
package claimant

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"unicode"
)

// Annotation carries the result of [Self] in a request for a lock.
const Annotation = "PCPR"

// maxProcess is the length at which a process's name is cut, in characters.  A host name has up to 253.
const maxProcess = 300

// Self returns the host and the id of this process, as in "web-1, pid 4711".
var Self = sync.OnceValue(func() string {
	host, _ := os.Hostname() // the pid alone still helps
	return fmt.Sprintf("%s, pid %d", host, os.Getpid())
})

// Actor returns what the claim of a lock stores about its maker: the client as the node sees it,
// followed by the process that the client says it is.  The process cannot pass for a part of the client.
func Actor(client, process string) string {
	if process == "" {
		return client
	}
	process = strings.Map(func(r rune) rune {
		if r == '(' || !unicode.IsPrint(r) {
			return unicode.ReplacementChar
		}
		return r
	}, fmt.Sprintf("%.*s", maxProcess, process))
	return client + " (" + process + ")"
}

// Split is the inverse of [Actor].  The process is empty if the client has not named it.
func Split(actor string) (client, process string) {
	rest, hasProcess := strings.CutSuffix(actor, ")") // a client ends with its address
	i := strings.LastIndex(rest, " (")
	if !hasProcess || i < 0 {
		return actor, ""
	}
	return rest[:i], rest[i+len(" ("):]
}
