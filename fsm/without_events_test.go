package fsm

import "testing"

func TestIDsAreForgottenWithTheirEvents(t *testing.T) {
	t.Parallel()
	job := func(topic string) Command {
		return Command{Kind: KindAppend, Name: topic, Events: []NewEvent{{ID: "job 1", Data: []byte("x")}}}
	}
	old := New()
	apply(t, old, Command{Kind: KindInit, ClusterID: "c"}, Command{Kind: KindSetFormat, Format: Format})
	isKept := map[string]bool{"orders": false, "replica.of-a-user": false, "$replicated.bank": true, "$outbox.bank 7": true}
	for topic := range isKept {
		apply(t, old, Command{Kind: KindPutTopic, Name: topic}, job(topic))
	}

	withStates := restore(t, persist(t, old.View().WithoutUserEvents()))
	bare := restore(t, persist(t, old.View().WithoutEvents()))
	for name, kept := range isKept {
		topic, _ := withStates.View().Topic(name)
		hasEvent := topic.First <= topic.Last
		isDuplicate := apply(t, withStates, job(name))[0].Count == 0
		if hasEvent != kept || isDuplicate != kept {
			t.Errorf("%s has its event: %t, and knows its id: %t, want %t", name, hasEvent, isDuplicate, kept)
		}
		if apply(t, bare, job(name))[0].Count == 0 {
			t.Errorf("%s knows the id of an event that it lacks", name)
		}
	}
}
