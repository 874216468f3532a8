package notify

import "testing"

func TestWakeClosesEarlierChannelsOnly(t *testing.T) {
	t.Parallel()
	closed := func(c <-chan struct{}) bool {
		select {
		case <-c:
			return true
		default:
			return false
		}
	}
	var b Broadcast
	b.Wake()
	first, second := b.Channel(), b.Channel()
	if closed(first) {
		t.Error("a channel is closed by a Wake before it was taken")
	}
	b.Wake()
	if !closed(first) || !closed(second) {
		t.Error("a waiter was not woken")
	}
	if closed(b.Channel()) {
		t.Error("a channel taken after the Wake is closed")
	}
}
