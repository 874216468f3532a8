package expose

import (
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Tuple begins a tuple made of the next n values written.  A method uses it to return several
// results.
func (e *Encoder) Tuple(n int) {
	e.N += 1 - n
	if e.to != nil {
		e.to.begin(n)
		return
	}
	e.B = msgpack.AppendArrayHeader(e.B, n)
}

// Tuple begins to read a tuple or list, whose items the next n reads return.  It is an error if the
// length is not n.
func (d *Decoder) Tuple(n int) {
	count := d.begin(1, func() string { return fmt.Sprintf("a tuple of %d values", n) })
	if d.Failed == nil && count != n {
		d.fail(fmt.Errorf("got %d values, want %d", count, n))
	}
}

// List begins to read a list, tuple or set, and returns its length.  The next reads return its
// items.
func (d *Decoder) List() int { return d.begin(1, func() string { return "a list" }) }

// Dict begins to read a dict, and returns how many items it has.  The key and the value of each are
// read next.
func (d *Decoder) Dict() int { return d.begin(2, func() string { return "a dict" }) }

// begin begins to read a container whose items consist of width values each, and returns the number
// of items.  wanted says in an error what it should have been.
func (d *Decoder) begin(width int, wanted func() string) int {
	if d.Failed != nil {
		return 0
	}
	scan := msgpack.ScanArray
	if width == 2 {
		scan = msgpack.ScanMap
	}
	if count, size := scan(d.B); size > 0 {
		d.B = d.B[size:]
		d.Left += width*count - 1
		return count
	}
	v, err := d.next((*python.Ordered)(nil)) // the target types are not known yet, so keep the order of dicts
	if err != nil {
		d.fail(err)
		return 0
	}
	list, ok := python.Sequence(v)
	if width == 2 {
		list, ok = flatItems(v)
	}
	if !ok {
		d.fail(fmt.Errorf("got %s, want %s", python.TypeName(v), wanted()))
		return 0
	}
	if len(d.values) > 0 {
		d.outer = append(d.outer, d.values)
	}
	d.values, d.boxed, d.Ordered, d.IsDecoded = list, true, true, false
	d.Left += len(list)
	return len(list) / width
}

// flatItems returns the keys and values of a dict that was read in order.
func flatItems(v any) (list []any, ok bool) {
	if m, ok := v.(map[string]any); ok && len(m) == 0 { // serpent reads an empty dict as a map
		return nil, true
	}
	d, ok := v.(python.Dict)
	for _, item := range d {
		list = append(list, item.Key, item.Value)
	}
	return list, ok
}
