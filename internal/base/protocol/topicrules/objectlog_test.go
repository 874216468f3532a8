package topicrules

import (
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/topic"
)

// An object finds its log only if the topic has the name under which earlier releases stored it.
func TestStoredObjectTopics(t *testing.T) {
	t.Parallel()
	for object, want := range map[string]string{
		"bank":             "replica.bank",
		"Ärger^":           "replica.^ärger^^",
		"\ua7cb\U00010d50": "replica.\ua7cb\U00010d50", // capitals since Unicode 16
	} {
		if got := topic.Fold(ObjectTopic(object)); got != want || ObjectOfTopic(got) != object {
			t.Errorf("%q: got %q and from that %q, want %q", object, got, ObjectOfTopic(got), want)
		}
	}
}
