package events

import "github.com/pyro-cluster/pyro-cluster/events/topic"

// Pattern is what a subscription is for: a topic, topics by wildcards, or by a regular expression.
type Pattern = topic.Pattern

// ParsePattern returns the pattern for a topic, or for topics by wildcards, see [topic.Parse].
func ParsePattern(s string) (Pattern, error) { return topic.Parse(s) }

// ParseExpression returns the pattern for all topics that a regular expression of Python matches at
// their beginning, see [topic.ParseExpression].
func ParseExpression(s string) (Pattern, error) { return topic.ParseExpression(s) }

// CheckTopic returns an error that says why nobody may publish to a topic, or nil, see
// [topic.Check].
func CheckTopic(name string) error { return topic.Check(name) }

// These have names of their own because most of their callers have a variable topic.

func foldTopic(name string) string { return topic.Fold(name) }
func quoted(name string) string    { return topic.Quote(name) }

func checkText(what, text string) error { return topic.CheckText(what, text) }
