package fsm

import "testing"

func TestFullDisksRefuseEvents(t *testing.T) {
	t.Parallel()
	full := func(id string) Command { return Command{Kind: KindDiskFull, Node: Node{ID: id}} }
	noRoom := Command{Kind: KindPutDocument, Name: NoRoomDocument, Settings: "x"}
	for name, row := range map[string]struct {
		format   uint8
		commands []Command
		want     Code
	}{
		"one of three, in a released format": {6, []Command{full("a")}, DiskFull},
		"one of three":                       {7, []Command{full("a")}, OK},
		"one of three, after the upgrade":    {6, []Command{full("a"), {Kind: KindSetFormat, Format: 7}}, OK},
		"two of three":                       {7, []Command{full("a"), full("b")}, DiskFull},
		"one of two":                         {7, []Command{full("a"), {Kind: KindRemoveNode, Node: Node{ID: "b"}}}, DiskFull},
		"the leader finds no quorum":         {7, []Command{full("a"), noRoom}, DiskFull},
		"and then the disk has room":         {7, []Command{full("a"), noRoom, {Kind: KindDiskFree, Node: Node{ID: "a"}}}, OK},
	} {
		commands := []Command{{Kind: KindSetFormat, Format: row.format}, {Kind: KindPutTopic, Name: "t"}}
		for _, id := range []string{"a", "b", "c"} {
			commands = append(commands, Command{Kind: KindPutNode, Node: Node{ID: id}})
		}
		commands = append(append(commands, row.commands...), Command{Kind: KindAppend, Name: "t", Events: []NewEvent{{}}})
		entry, err := EncodeEntry(commands)
		if err != nil {
			t.Fatal(err)
		}
		results, err := New().Apply(1, entry)
		if err != nil {
			t.Fatal(err)
		}
		if got := results[len(results)-1].Code; got != row.want {
			t.Errorf("%s: got code %d, want %d", name, got, row.want)
		}
	}
}
