package broker

import "github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"

// Most callers of these have a variable named topic, which shadows the package.

func foldTopic(name string) string { return topic.Fold(name) }
func quoted(name string) string    { return topic.Quote(name) }

func checkText(what, text string) error { return topic.CheckText(what, text) }

func checkTopic(name string) error { return topic.Check(name) }
