package main

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// outcomes returns what can be left after a power cut, by many tries.
func outcomes(work func(*disk), read func(*disk) string) map[string]int {
	found := map[string]int{}
	for seed := range uint64(2000) {
		d := newDisk()
		work(d)
		left, _ := d.cut(rand.New(rand.NewPCG(seed, 0)), func() {})
		found[read(left)]++
	}
	return found
}

func file(d *disk, name string) *inode {
	i := d.create(syscall.S_IFREG)
	d.change(link{d.root, name, i})
	return i
}

// list returns the names in the root directory, each with what is in the file.
func list(d *disk) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(d.root.names)) {
		b.WriteString(name + "=" + string(d.root.names[name].data) + " ")
	}
	return b.String()
}

func TestNames(t *testing.T) {
	t.Parallel()
	put := func(i *inode, s string) { i.write(write{0, []byte(s)}) }
	for _, test := range []struct {
		name string
		work func(*disk)
		want []string
	}{
		{"all is synced", func(d *disk) {
			f := file(d, "a")
			put(f, "1")
			f.sync()
			d.syncDir(d.root)
		}, []string{"a=1 "}},
		{"the directory is not synced", func(d *disk) {
			f := file(d, "a")
			put(f, "1")
			f.sync()
		}, []string{"", "a=1 "}},
		{"the file is not synced", func(d *disk) {
			put(file(d, "a"), "1")
			d.syncDir(d.root)
		}, []string{"a= ", "a=1 ", "a=\x00 "}},
		{"a file is replaced", func(d *disk) {
			f := file(d, "a")
			put(f, "1")
			f.sync()
			d.syncDir(d.root)
			g := file(d, "b")
			put(g, "2")
			g.sync()
			d.change(link{d.root, "a", g}, link{d.root, "b", nil})
		}, []string{"a=1 ", "a=1 b=2 ", "a=2 "}},
		{"a file is moved to a directory that is synced", func(d *disk) {
			f := file(d, "a")
			put(f, "1")
			f.sync()
			dir := d.create(syscall.S_IFDIR)
			d.change(link{d.root, "dir", dir})
			d.syncDir(d.root)
			d.change(link{dir, "b", f}, link{d.root, "a", nil})
			d.syncDir(dir)
		}, []string{"dir= "}},
	} {
		want := map[string]bool{}
		for _, w := range test.want {
			want[w] = true
		}
		got := outcomes(test.work, list)
		for o := range got {
			if !want[o] {
				t.Errorf("%s: %q was left", test.name, o)
			}
		}
		if len(got) != len(want) {
			t.Errorf("%s: got %v, want all of %q", test.name, got, test.want)
		}
	}
}

// TestTornWrites writes over a file of three sectors in two steps.  Each sector may be as it was at
// any time, and no byte may be of anything else.
func TestTornWrites(t *testing.T) {
	t.Parallel()
	sectors := func(s string) (b []byte) {
		for _, c := range []byte(s) {
			b = append(b, bytes.Repeat([]byte{c}, 512)...)
		}
		return b
	}
	got := outcomes(func(d *disk) {
		f := file(d, "a")
		d.syncDir(d.root)
		f.write(write{0, sectors("aaa")})
		f.sync()
		f.write(write{0, sectors("bbb")})
		f.write(write{512, sectors("cc")})
	}, func(d *disk) string {
		data := d.root.names["a"].data
		if len(data) != 3*512 {
			t.Errorf("got %d bytes", len(data))
		}
		s := ""
		for sector := range slices.Chunk(data, 512) {
			s += string(slices.Compact(slices.Clone(sector)))
		}
		return s
	})
	for o := range got {
		if len(o) != 3 || !strings.Contains("ab", o[:1]) || strings.Trim(o[1:], "abc") != "" {
			t.Errorf("%q was left", o)
		}
	}
	if len(got) != 2*3*3 {
		t.Errorf("got %v, want each combination", got)
	}
}

// TestTruncated cuts a file off and writes on.
func TestTruncated(t *testing.T) {
	t.Parallel()
	got := outcomes(func(d *disk) {
		f := file(d, "a")
		d.syncDir(d.root)
		f.write(write{0, []byte("abc")})
		f.sync()
		f.write(write{at: 1})
		f.write(write{2, []byte("z")})
	}, list)
	for _, want := range []string{"a=abc ", "a=a\x00z ", "a=a "} {
		if got[want] == 0 {
			t.Errorf("%q was never left: %v", want, got)
		}
	}
	for o := range got {
		if !strings.HasPrefix(o, "a=a") || len(o) > len("a=abc ") {
			t.Errorf("%q was left", o)
		}
	}
}
