// Package topicrules has the rules for durable topics that the event broker shares with replicated
// objects: the limits of delayed events, and the topics in which a replicated Go object is stored.
//
// Replicas trim their two topics with the same request as an operator, so a node can only tell by the
// content whether a purge is safe.  Package replica writes the records.
//
// Stored data: the fields that this package reads are the same in the records of every release.
package topicrules
