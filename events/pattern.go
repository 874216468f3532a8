package events

import "github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"

// Pattern selects topics: by name, by wildcards, or by a regular expression.
type Pattern = topic.Pattern

// ParsePattern returns the pattern for a topic name or for wildcards. See [topic.Parse].
func ParsePattern(s string) (Pattern, error) { return topic.Parse(s) }

// ParseExpression returns the pattern for a Python regular expression, which is matched at the
// start of a topic. See [topic.ParseExpression].
func ParseExpression(s string) (Pattern, error) { return topic.ParseExpression(s) }

// CheckTopic returns an error if name is not a topic that programs can publish to. See
// [topic.Check].
func CheckTopic(name string) error { return topic.Check(name) }

// Most callers of these have a variable named topic, which shadows the package.

func foldTopic(name string) string { return topic.Fold(name) }
func quoted(name string) string    { return topic.Quote(name) }

func checkText(what, text string) error { return topic.CheckText(what, text) }
