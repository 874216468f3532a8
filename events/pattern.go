package events

import "github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"

// Pattern selects topics: by name, by wildcards, or by a regular expression. The zero value matches
// nothing. Compare patterns by their String. The methods are:
//
//	Match(topic string) bool // for a topic in lower case
//	String() string          // the kind and the text: "t:news", "w:prices.*.eur" or "r:^abc"
//	Kind()                   // a string type: "t:" for a topic, "w:" for wildcards, "r:" for an expression
//	Text() string            // a topic or wildcards in lower case, or an expression
//	Glob() string            // a glob that covers at least the matching topics: "prices.*" for "prices.>"
type Pattern = topic.Pattern

// ParsePattern returns the pattern for a topic name or for wildcards. In "prices.*.eur" the token "*"
// is exactly one token, and in "prices.>" the last token ">" is one or more. Case is ignored.
//
// To match topics of the cluster, the pattern must begin with "$". Otherwise the rules of [CheckTopic]
// apply.
func ParsePattern(s string) (Pattern, error) { return topic.Parse(s) }

// ParseExpression returns the pattern for a Python regular expression, which is matched at the
// start of a topic. Case is ignored. It never matches topics of the cluster.
//
// It refuses features that Go lacks, such as look-around, expressions of more than 255 bytes, and
// repetitions that would make a match too slow.
func ParseExpression(s string) (Pattern, error) { return topic.ParseExpression(s) }

// CheckTopic returns an error if name is not a topic that programs can publish to. A topic is 1 to
// 255 bytes of UTF-8, as written and in lower case, without control characters. None of its tokens is
// a wildcard, and it does not begin with "$".
func CheckTopic(name string) error { return topic.Check(name) }

// Most callers of these have a variable named topic, which shadows the package.

func foldTopic(name string) string { return topic.Fold(name) }
func quoted(name string) string    { return topic.Quote(name) }

func checkText(what, text string) error { return topic.CheckText(what, text) }
