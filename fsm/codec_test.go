package fsm

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"math"
	"math/rand"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// header is a command's header with every field set, as long numbers.
func header(kind Kind) Command {
	return Command{Kind: kind, Session: "s", Sequence: math.MaxUint64, Floor: 1 << 40, Time: math.MinInt64, Actor: "127.0.0.1:1", Reason: "ü\x00\xff"}
}

// commandsOfAllKinds uses every field of every kind, and has bytes as they are written to disk:
// such an entry must mean the same for ever.
func commandsOfAllKinds() map[string]struct {
	command Command
	golden  string
} {
	with := func(kind Kind, set func(*Command)) Command {
		c := header(kind)
		set(&c)
		return c
	}
	type row = struct {
		command Command
		golden  string
	}
	const h = "d38000000000000000" + "a173" + "cfffffffffffffffff" + "cf0000010000000000" + "ab3132372e302e302e313a31" + "a4c3bc00ff"
	return map[string]row{
		"init":            {with(KindInit, func(c *Command) { c.ClusterID = "c" }), "0191920197" + h + "a163"},
		"register":        {with(KindRegister, func(c *Command) { c.Name, c.URI, c.Tags, c.Safe = "n", "u", []string{"t", "group:g"}, true }), "019192029a" + h + "a16ea17592a174a767726f75703a67c3"},
		"remove":          {with(KindRemove, func(c *Command) { c.Names = []string{"a", "b"} }), "0191920397" + h + "92a161a162"},
		"remove prefix":   {with(KindRemovePrefix, func(c *Command) { c.Name = "p" }), "0191920497" + h + "a170"},
		"remove matching": {with(KindRemoveMatching, func(c *Command) { c.Name = "p.*" }), "0191920597" + h + "a3702e2a"},
		"set tags":        {with(KindSetTags, func(c *Command) { c.Name, c.Tags = "n", []string{"t"} }), "0191920698" + h + "a16e91a174"},
		"join":            {with(KindJoin, func(c *Command) { c.Name, c.Member = "g", Member{ID: "m", URI: "u", Zone: "z", Weight: 300} }), "019192079b" + h + "a167a16da175a17acd012c"},
		"leave":           {with(KindLeave, func(c *Command) { c.Name, c.Member.ID = "g", "m" }), "0191920898" + h + "a167a16d"},
		"health":          {with(KindHealth, func(c *Command) { c.Verdicts = []Verdict{{"g", "m", 7, Suspect, "r"}, {"g", "n", 8, Alive, ""}} }), "0191920997" + h + "9295a167a16d0701a17295a167a16e0800a0"},
		"put node": {with(KindPutNode, func(c *Command) {
			c.Node = Node{ID: "i", PyroAddress: "p", RaftAddress: "r", HTTPAddress: "h", Version: "v"}
		}), "0191920a9b" + h + "a169a170a172a168a176"},
		"put named node": {with(KindPutNamedNode, func(c *Command) {
			c.Node = Node{ID: "i", Name: "m", PyroAddress: "p", RaftAddress: "r", HTTPAddress: "h", Version: "v"}
		}), "019192149c" + h + "a169a170a172a168a176a16d"},
		"remove node": {with(KindRemoveNode, func(c *Command) { c.Node.ID = "i" }), "0191920b97" + h + "a169"},
		"subscribe": {with(KindSubscribe, func(c *Command) {
			c.Subscriber = Subscriber{URI: "u", Serializer: "s", Patterns: []string{"a", "b"}, Policy: "p", Queue: 300, Owner: "o"}
		}), "0191920d9c" + h + "a175a17392a161a162a170cd012ca16f"},
		"unsubscribe": {with(KindUnsubscribe, func(c *Command) { c.Name, c.Names, c.IfModified = "u", []string{"a"}, 7 }), "0191920e99" + h + "a17591a16107"},
		"assign": {with(KindAssign, func(c *Command) { c.Assignments = []Assignment{{"u", 7, "o"}, {"v", 8, "p"}} }),
			"0191920f97" + h + "9293a17507a16f93a17608a170"},
		"start node": {with(KindStartNode, func(c *Command) { c.Node.ID, c.Incarnations = "i", []uint64{1, 1 << 33} }),
			"0191921098" + h + "a169" + "9201cf0000000200000000"},
		"leave dead": {with(KindLeaveDead, func(c *Command) { c.Verdicts, c.Safe = []Verdict{{"g", "m", 7, Suspect, ""}}, true }),
			"0191921398" + h + "9195a167a16d0701a0" + "c3"},
		"set format":   {with(KindSetFormat, func(c *Command) { c.Format = 1 }), "0191921597" + h + "01"},
		"grant lease":  {with(KindGrantLease, func(c *Command) { c.Lease = Lease{ID: "l", TTL: time.Second} }), "0191921698" + h + "a16cce3b9aca00"},
		"end leases":   {with(KindEndLeases, func(c *Command) { c.Names = []string{"l"} }), "0191921797" + h + "91a16c"},
		"lock":         {with(KindLock, func(c *Command) { c.Name, c.Lease.ID, c.URI, c.Safe = "n", "l", "v", true }), "019192189a" + h + "a16ea16ca176c3"},
		"claim lock":   {with(KindClaimLock, func(c *Command) { c.Name, c.Lease.ID, c.URI, c.Safe, c.Claim = "n", "l", "v", true, "c" }), "0191922c9b" + h + "a16ea16ca176c3a163"},
		"unclaim lock": {with(KindUnclaimLock, func(c *Command) { c.Name, c.Lease.ID, c.Claim = "n", "l", "c" }), "0191922d99" + h + "a16ea16ca163"},
		"unlock":       {with(KindUnlock, func(c *Command) { c.Name, c.Lease.ID = "n", "l" }), "0191921998" + h + "a16ea16c"},
		"transact": {with(KindTransact, func(c *Command) {
			c.Conditions, c.Lease.ID = []Condition{{"n", true, 7}}, "l"
			c.Steps = []Command{{Kind: KindRegister, Name: "n", URI: "u"}, {Kind: KindUnlock, Name: "m", Lease: Lease{ID: "l"}}}
		}), "0191921a99" + h + "9193a16ec3079292029a00a00000a0a0a16ea17590c292199800a00000a0a0a16da16ca16c"},
		"transact topics": {with(KindTransactTopics, func(c *Command) {
			c.Steps = []Command{{Kind: KindAppend, Name: "t", Events: []NewEvent{{Data: []byte("d")}}, Expect: 7}}
		}), "0191922a97" + h + "91921d9900a00000a0a0a1749193a0a0c4016407"},
		"put topic":     {with(KindPutTopic, func(c *Command) { c.Name, c.Limits, c.Settings = "t", Limits{1 << 40, 300, 7}, "s" }), "0191921b9b" + h + "a174cf0000010000000000cd012c07a173"},
		"remove topics": {with(KindRemoveTopics, func(c *Command) { c.Names = []string{"t"} }), "0191921c97" + h + "91a174"},
		"append": {with(KindAppend, func(c *Command) {
			c.Name, c.Events, c.Expect = "t", []NewEvent{{ID: "i", Key: "k", Data: []byte{0, 1}}, {Data: []byte("d")}}, 7
		}), "0191921d99" + h + "a1749293a169a16bc402000193a0a0c4016407"},
		"purge":  {with(KindPurge, func(c *Command) { c.Name, c.Number = "t", 300 }), "0191921e98" + h + "a174cd012c"},
		"expire": {header(KindExpire), "0191921f96" + h},
		"put cursor": {with(KindPutCursor, func(c *Command) {
			c.Name, c.Cursor = "t", &Cursor{Name: "c", Next: 300, Delivery: Delivery{"u", "s", 3, "x"}}
		}), "019192209d" + h + "a174a163cd012ca175a17303a178"},
		"ack": {with(KindAck, func(c *Command) { c.Name, c.Cursor = "t", &Cursor{Name: "c", Acked: []Range{{1, 300}, {302, 302}}} }), "0191922199" + h + "a174a163929201cd012c92cd012ecd012e"},
		"fail events": {with(KindFailEvents, func(c *Command) {
			c.Name, c.Cursor, c.Failures = "t", &Cursor{Name: "c"}, []Failure{{Number: 300, Attempts: 2, Retry: true, Delay: 7}}
		}), "0191922b99" + h + "a174a1639194cd012c02c307"},
		"append delayed": {with(KindAppendDelayed, func(c *Command) {
			c.Name, c.Events, c.Expect, c.Number = "t", []NewEvent{{ID: "i", Key: "k", Data: []byte("d"), Delay: 300}}, 7, 8
		}), "0191922e9a" + h + "a1749194a169a16bc40164cd012c0708"},
		"ack jobs": {with(KindAckJobs, func(c *Command) {
			c.Name, c.Cursor = "t", &Cursor{Name: "c", Created: 5, Acked: []Range{{1, 2}}}
		}), "0191922f9a" + h + "a174a1630591920102"},
		"fail jobs": {with(KindFailJobs, func(c *Command) {
			c.Name, c.Cursor, c.Failures = "t", &Cursor{Name: "c", Created: 5}, []Failure{{Number: 1, Attempts: 2, Delay: 7, Running: true}}
		}), "019192309a" + h + "a174a1630591950102c207c3"},
		"bury": {with(KindBury, func(c *Command) {
			c.Name, c.Cursor, c.Expect = "t", &Cursor{Name: "c", Created: 5, Dead: "d"}, 9
			c.Events = []NewEvent{{Key: "k", Data: []byte("d")}}
			c.Letter = &Letter{ID: "i", Topic: "t", Group: "c", Number: 1, Time: 2, Attempts: 3, Error: "e"}
		}), "019192319d" + h + "a174a16305a1649193a0a16bc401649197a169a174a163010203a16509"},
		"requeue": {with(KindRequeue, func(c *Command) {
			c.Name, c.Cursor = "t", &Cursor{Name: "c", Created: 5, Dead: "d"}
			c.Number, c.Requeues = 6, []Requeue{{Letter: 1, Number: 2, Plain: true}}
		}), "019192329c" + h + "a174a16305a1640691930102c3"},
		"add topic":     {with(KindAddTopic, func(c *Command) { c.Name = "t" }), "019192339b" + h + "a174000000a0"},
		"report":        {with(KindReport, func(c *Command) { c.Name, c.Member = "g", Member{ID: "a", Joined: 5, Problem: "p"} }), "019192349a" + h + "a167a16105a170"},
		"remove cursor": {with(KindRemoveCursor, func(c *Command) { c.Name, c.Cursor = "t", &Cursor{Name: "c"} }), "0191922298" + h + "a174a163"},
		"disk full":     {with(KindDiskFull, func(c *Command) { c.Node.ID = "i" }), "0191922397" + h + "a169"},
		"put document":  {with(KindPutDocument, func(c *Command) { c.Name, c.Settings, c.Expect = "n", "t", 300 }), "0191922599" + h + "a16ea174cd012c"},
		"set clock":     {with(KindSetClock, func(c *Command) { c.Number = 300 }), "0191922697" + h + "cd012c"},
		"disk free":     {with(KindDiskFree, func(c *Command) { c.Node.ID = "i" }), "0191922497" + h + "a169"},
		"noop":          {header(KindNoop), "0191920c96" + h},
		"noop, bare":    {Command{Kind: KindNoop}, "0191920c96" + "00a00000a0a0"},
	}
}

func TestEntryGolden(t *testing.T) {
	t.Parallel()
	for name, row := range commandsOfAllKinds() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			entry := encode(t, row.command)
			if got := hex.EncodeToString(entry[:len(entry)-crcBytes]); got != row.golden {
				t.Errorf("encode %+v:\ngot  %s\nwant %s", row.command, got, row.golden)
			}
			golden, err := hex.DecodeString(row.golden)
			if err != nil {
				t.Fatal(err)
			}
			got, err := DecodeEntry(sealed(golden))
			if want := []Command{row.command}; err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("decode %s:\ngot  %+v, %v\nwant %+v", row.golden, got, err, want)
			}
		})
	}
}

// sealed adds the checksum.
func sealed(body []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clone(body), crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
}

func TestEntryRoundTrip(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewSource(*seed))
	var now int64
	for range 2000 {
		want := randomEntry(r, &now)
		got, err := DecodeEntry(encode(t, want...))
		if err != nil {
			t.Fatalf("seed %d: decode %+v: %v", *seed, want, err)
		}
		for i := range want { // what the kind does not use is not packed
			want[i].Node.Removed = false
			for _, c := range append([]*Command{&want[i]}, pointers(want[i].Steps)...) {
				if len(c.Names) == 0 {
					c.Names = nil
				}
			}
		}
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d:\ngot  %+v\nwant %+v", *seed, got, want)
		}
	}
}

func pointers(commands []Command) []*Command {
	var p []*Command
	for i := range commands {
		p = append(p, &commands[i])
	}
	return p
}

func TestEntryLongFields(t *testing.T) {
	t.Parallel()
	want := Command{Kind: KindRemove, Reason: strings.Repeat("r", 100_000)}
	for i := range 70_000 {
		want.Names = append(want.Names, strings.Repeat("n", i%300))
	}
	got, err := DecodeEntry(encode(t, want))
	if err != nil || !reflect.DeepEqual(got, []Command{want}) {
		t.Errorf("got %d commands, %v", len(got), err)
	}
}

func TestEncodeEntryRefuses(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		commands []Command
		want     error
	}{
		"nothing":        {nil, nil},
		"kind 0":         {[]Command{{}}, ErrUnknownCommand},
		"kind too high":  {[]Command{{Kind: KindNoop}, {Kind: lastKind + 1}}, ErrUnknownCommand},
		"step in a step": {[]Command{{Kind: KindTransact, Steps: []Command{{Kind: KindTransact}}}}, ErrUnknownCommand},
		"unknown health": {[]Command{{Kind: KindHealth, Verdicts: []Verdict{{Health: 2}}}}, ErrUnknownCommand},
	} {
		entry, err := EncodeEntry(row.commands)
		if err == nil || row.want != nil && !errors.Is(err, row.want) {
			t.Errorf("%s: got %x, %v, want %v", name, entry, err, row.want)
		}
	}
}

// Damage is found, wherever it is.
func TestDecodeEntryDamaged(t *testing.T) {
	t.Parallel()
	entry := encode(t, Command{Kind: KindRegister, Name: "n", URI: "PYRO:o@h:1", Tags: []string{"t"}}, Command{Kind: KindNoop})
	for n := range entry {
		if c, err := DecodeEntry(entry[:n]); !errors.Is(err, ErrCorrupt) {
			t.Errorf("cut at %d: got %+v, %v, want ErrCorrupt", n, c, err)
		}
		for bit := range 8 {
			damaged := slices.Clone(entry)
			damaged[n] ^= 1 << bit
			if c, err := DecodeEntry(damaged); !errors.Is(err, ErrCorrupt) {
				t.Errorf("byte %d bit %d flipped: got %+v, %v, want ErrCorrupt", n, bit, c, err)
			}
		}
	}
	if c, err := DecodeEntry(append(slices.Clone(entry), 0)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a byte more: got %+v, %v, want ErrCorrupt", c, err)
	}
}

// Bytes with a right checksum that are strange all the same.
func TestDecodeEntryStrange(t *testing.T) {
	t.Parallel()
	const noop = "920c9600a00000a0a0"
	for name, row := range map[string]struct {
		body string
		want error
		text string // in the error
	}{
		"newer version":              {"0291" + noop, ErrUnknownCommand, "version 2, want 1"},
		"newer kind":                 {"0191927f90", ErrUnknownCommand, "kind 127"},
		"kind beyond a byte":         {"019192cd010090", ErrUnknownCommand, "number 256"},
		"more fields":                {"0191920c9700a00000a0a000", ErrUnknownCommand, "7 fields, want 6"},
		"fewer fields":               {"0191920c9500a00000a0", ErrUnknownCommand, "5 fields, want 6"},
		"newer health":               {"019192099700a00000a0a09195a0a00002a0", ErrUnknownCommand, "health 2"},
		"no commands":                {"0190", ErrCorrupt, "no command"},
		"nil for commands":           {"01c0", ErrCorrupt, "list of -1"},
		"a map for commands":         {"0180", ErrCorrupt, ""},
		"bytes left":                 {"0191" + noop + "00", ErrCorrupt, "1 bytes left"},
		"only the version":           {"01", ErrCorrupt, "EOF"},
		"cut":                        {"0191920c9600a000", ErrCorrupt, ""},
		"more commands than bytes":   {"01dd00020000" + noop, ErrCorrupt, "list of 131072"},
		"string longer than message": {"0191920c9600db002000000000a0a0", ErrCorrupt, "string of 2097152"},
		"nil for a string":           {"0191920c9600c00000a0a0", ErrCorrupt, "string of -1"},
		"names longer than message":  {"0191920397" + "00a00000a0a0" + "dd00020000", ErrCorrupt, "list of 131072"},
		"nested":                     {"01" + strings.Repeat("91", 300), ErrUnknownCommand, "1 fields, want 2"},
		"a float for a number":       {"0191920c96ca00000000a00000a0a0", ErrCorrupt, "invalid code"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			body, err := hex.DecodeString(row.body)
			if err != nil {
				t.Fatal(err)
			}
			got, err := DecodeEntry(sealed(body))
			if !errors.Is(err, row.want) || !strings.Contains(err.Error(), row.text) {
				t.Errorf("%s: got %+v, %v, want %v with %q", row.body, got, err, row.want, row.text)
			}
		})
	}
}

// Bytes that claim much do not get much memory.  Not parallel: it counts what the process
// allocates.
func TestDecodeEntryMemory(t *testing.T) {
	lies := []string{"01dd00020000", "0191920397" + "00a00000a0a0" + "dd00020000", "019192db00200000"}
	for _, lie := range lies {
		body, err := hex.DecodeString(lie)
		if err != nil {
			t.Fatal(err)
		}
		entry := sealed(body)
		if got := allocated(func() { _, _ = DecodeEntry(entry) }); got > 1<<20 {
			t.Errorf("%s: %d bytes allocated", lie, got)
		}
	}
	honest := encode(t, Command{Kind: KindRemove, Names: make([]string, 1<<20)})
	if got, limit := allocated(func() { _, _ = DecodeEntry(honest) }), uint64(20*len(honest)); got > limit {
		t.Errorf("entry of %d bytes: %d bytes allocated, want at most %d", len(honest), got, limit)
	}
}

func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// FuzzDecodeEntry feeds bytes as they are and with a right checksum; what decodes must encode to
// something that decodes to the same.
func FuzzDecodeEntry(f *testing.F) {
	for _, row := range commandsOfAllKinds() {
		entry := encode(f, row.command)
		f.Add(entry)
		f.Add(entry[:len(entry)-crcBytes])
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, entry := range [][]byte{data, sealed(data)} {
			commands, err := DecodeEntry(entry)
			if err != nil {
				if !errors.Is(err, ErrCorrupt) && !errors.Is(err, ErrUnknownCommand) {
					t.Fatalf("%x: %v", entry, err)
				}
				continue
			}
			again, err := DecodeEntry(encode(t, commands...))
			if err != nil || !reflect.DeepEqual(commands, again) {
				t.Fatalf("%x:\ngot  %+v, %v\nwant %+v", entry, again, err, commands)
			}
			s := New()
			_, err = s.Apply(1, entry)
			if matching := slices.ContainsFunc(commands, func(c Command) bool { return c.Kind == KindRemoveMatching }); matching != (err != nil) {
				t.Fatalf("apply %+v: %v", commands, err)
			}
			checkInvariants(t, s.View())
		}
	})
}
