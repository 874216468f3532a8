package tcpdial

import (
	"net/netip"
	"testing"
)

func TestRotationTriesEachAddressFirst(t *testing.T) {
	for range 20 {
		var r Rotation
		firsts := make(map[netip.Addr]bool)
		for range 3 {
			firsts[r.order([]netip.Addr{netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("::1"), netip.MustParseAddr("127.0.0.1")})[0]] = true
		}
		if len(firsts) != 3 {
			t.Fatalf("three connections began with %v", firsts)
		}
	}
}
