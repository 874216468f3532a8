package claimant

import (
	"strings"
	"testing"
)

func TestProcessStaysApartFromClient(t *testing.T) {
	for _, tc := range []struct{ client, process, want string }{
		{"10.0.0.7:4711", "web-1, pid 7", "web-1, pid 7"},
		{"Joe (ops)@10.0.0.7:4711", "", ""},
		{"Joe (ops)@10.0.0.7:4711", "web-1, pid 7", "web-1, pid 7"},
		{"10.0.0.7:4711", "a) (b\n\xff", "a) \ufffdb\ufffd\ufffd"},
		{"10.0.0.7:4711", strings.Repeat("é", 5000), strings.Repeat("é", 300)},
	} {
		if client, process := Split(Actor(tc.client, tc.process)); client != tc.client || process != tc.want {
			t.Errorf("got %q and %q, want %q and %q", client, process, tc.client, tc.want)
		}
	}
}
