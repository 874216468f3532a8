// Package console is the web UI that a node serves at / on its HTTP port.  It shows the cluster,
// services, names, locks, events and calls, and lets signed-in users manage them.
//
// [New] returns a [Page], which is an http.Handler.  It serves from the start, and reports that the
// node is starting until [Page.Run] has given it the [Node].
//
// # Where the figures come from
//
// Run polls the cluster: it reads this node's view of the others' health, and requests a report
// from each other node over the cluster's own transport.  So a page shows all nodes, needs no
// quorum, and is rendered from memory.  Names, topics and their history come from the node's local
// copy of the registry.  Only the leader knows the workers of a consumer group, so the event broker
// asks it for that page.
//
// Each node keeps half an hour of the past in memory: the problems that the polls have shown
// (episodes.go), its own traffic (traffic.go), and the calls of each service (outcomes.go).
//
// # How a page stays up to date
//
// The server renders whole pages, which work without a script.  The script fetches the same page
// again, and patches the differences into the DOM (assets/page.js).  So all state of a page is in
// its URL: the open branches, the search text, the time span.
//
// # Changes
//
// Each change has a confirmation page that previews its effects.  The form's token covers the user,
// the change and that preview.  If the preview has changed meanwhile, the token is invalid and the
// user must confirm again (act.go).
package console
