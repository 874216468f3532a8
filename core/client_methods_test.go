package core

import "testing"

// Names that share a place in the list of recent ones are told apart, however often they are looked
// for.
func TestMethodTable(t *testing.T) {
	t.Parallel()
	names := []string{"", "ab", "add", "cb", "ping"} // "ab" and "cb" have one place
	if recentIndex("ab") != recentIndex("cb") {
		t.Fatal("the test needs names that share a place")
	}
	var table methodTable
	if m := table.find("add"); m != nil {
		t.Errorf("an empty table has %v", m)
	}
	table.set("object", names, []string{"ping"})
	for range 2 {
		for number, name := range names {
			if m := table.find(name); m == nil || m.name != name || m.number != number || m.oneway != (name == "ping") {
				t.Errorf("%q: got %+v, want number %d", name, m, number)
			}
		}
		if m := table.find("eb"); m != nil {
			t.Errorf("eb: got %+v, want none", m)
		}
	}
	if got, want := string(table.find("add").prefix), "\x94\xa6object\xa3add"; got != want {
		t.Errorf("target: got %q, want %q", got, want)
	}
}
