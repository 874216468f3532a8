package expose

import (
	"errors"
	"fmt"
	"reflect"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Decoder reads the arguments of a method ([Method].Direct), or the result of a call, in order and
// without boxing them.  Errors are sticky: after the first one all values are zero.  Values are
// converted as by [python.Convert].
type Decoder struct {
	msgpack.Unread // the input, for package core

	Method *Method // the method whose arguments these are; nil for a result

	values []any   // decoded values, which replace Unread's if boxed
	outer  [][]any // unread rests of the enclosing containers, innermost last
	boxed  bool
	kwargs python.Kwargs // keyword arguments

	shares  bool   // strings are substrings of block
	block   string // copy of a prefix of the input, taken when blockAt bytes were unread
	blockAt int
}

// Int reads an int.
func (d *Decoder) Int() int {
	v := d.Int64()
	if int64(int(v)) != v {
		d.fail(fmt.Errorf("%d does not fit into int", v))
		return 0
	}
	return int(v)
}

// Int64 reads an int.
func (d *Decoder) Int64() int64 {
	if v, n := msgpack.ScanInt(d.B); n > 0 && d.Failed == nil {
		d.take(n)
		return v
	}
	var v int64
	d.Value(&v)
	return v
}

// Uint64 reads an int.
func (d *Decoder) Uint64() uint64 {
	if v, n := msgpack.ScanInt(d.B); n > 0 && v >= 0 && d.Failed == nil {
		d.take(n)
		return uint64(v)
	}
	var v uint64
	d.Value(&v)
	return v
}

// Float64 reads a float.
func (d *Decoder) Float64() float64 {
	if v, n := msgpack.ScanFloat(d.B); n > 0 && d.Failed == nil {
		d.take(n)
		return v
	}
	var v float64
	d.Value(&v)
	return v
}

// Bool reads a bool.
func (d *Decoder) Bool() bool {
	if v, n := msgpack.ScanBool(d.B); n > 0 && d.Failed == nil {
		d.take(n)
		return v
	}
	var v bool
	d.Value(&v)
	return v
}

// String reads a str.
func (d *Decoder) String() string {
	if text, n := msgpack.ScanText(d.B); n > 0 && d.Failed == nil {
		if !limits.IsUTF8(text) {
			d.fail(limits.ErrNotUTF8)
			return ""
		}
		v := d.text(n, len(text))
		d.take(n)
		return v
	}
	var v string
	d.Value(&v)
	return v
}

// IsList reports whether the next value is a list that came in msgpack.
func (d *Decoder) IsList() bool {
	_, size := msgpack.ScanArray(d.B)
	return size > 0 && d.Failed == nil
}

// ShareTexts makes the strings that are read from now on share memory, in blocks of a few
// kilobytes.  That is faster for many short strings, but retaining one retains its whole block.  It
// applies only to results, since the decoder for arguments is reused between calls.
func (d *Decoder) ShareTexts() { d.shares = d.Method == nil }

// text returns d.B[n-size:n] as a string.  After ShareTexts, that is a substring of d.block.
func (d *Decoder) text(n, size int) string {
	if !d.shares {
		return string(d.B[n-size : n])
	}
	at := d.blockAt - len(d.B)
	if at < 0 || at+n > len(d.block) {
		d.block, d.blockAt, at = string(d.B[:min(max(n, blockBytes), len(d.B))]), len(d.B), 0
	}
	return d.block[at+n-size : at+n]
}

const blockBytes = 4 << 10

// Bytes reads bytes, which the caller then owns.  None is nil.
func (d *Decoder) Bytes() []byte {
	if part, n := msgpack.ScanBin(d.B); n > 0 && d.Failed == nil {
		v := d.own(part)
		d.take(n)
		return v
	}
	var v []byte
	d.Value(&v)
	return v
}

// own returns part in memory that the caller owns: a copy, or the message's buffer itself if part
// fills most of it.
func (d *Decoder) own(part []byte) []byte {
	if d.Memory != nil && len(part) >= wire.LargeBytes && len(part) >= cap(d.Memory)/2 {
		d.Memory = nil
		return part[:len(part):len(part)]
	}
	return append([]byte{}, part...) // unlike make, append does not zero the memory first
}

// Value reads any value into the variable that out points to, as [python.Convert] does.
func (d *Decoder) Value(out any) {
	if d.Failed != nil {
		return
	}
	if d.scalar(out) {
		return
	}
	v, err := d.next(out)
	switch {
	case err != nil:
	case d.Method == nil:
		if err := python.ConvertResult(out, d.Name, v); err != nil {
			d.Failed = d.fault(err)
			return
		}
	default:
		err = d.convertArgument(out, v)
	}
	if err != nil {
		d.fail(err)
		return
	}
	d.Pos++
}

// convertArgument stores an argument in out.  Boxed values are not prepared here: either
// [Method.Bind] has done that, or they come from a replica's log.
func (d *Decoder) convertArgument(out, value any) (err error) {
	if d.Method.types != nil && !d.boxed && out != nil {
		if value, err = python.PrepareArgument(pointee(out), value); err != nil {
			return err
		}
	}
	return python.ConvertInto(out, value)
}

// pointee returns the type of the variable that out points to.
func pointee(out any) reflect.Type {
	t := reflect.TypeOf(out)
	if t.Kind() != reflect.Pointer {
		return t // ConvertInto reports that.
	}
	return t.Elem()
}

// scalar is the fast path of Value for basic types.  It reads nothing and returns false unless the
// next value has exactly the type that out points to.
func (d *Decoder) scalar(out any) bool {
	switch out := out.(type) {
	case *int64:
		if v, n := msgpack.ScanInt(d.B); n > 0 && out != nil {
			d.take(n)
			*out = v
			return true
		}
	case *int:
		if v, n := msgpack.ScanInt(d.B); n > 0 && out != nil && int64(int(v)) == v {
			d.take(n)
			*out = int(v)
			return true
		}
	case *float64:
		if v, n := msgpack.ScanFloat(d.B); n > 0 && out != nil {
			d.take(n)
			*out = v
			return true
		}
	case *bool:
		if v, n := msgpack.ScanBool(d.B); n > 0 && out != nil {
			d.take(n)
			*out = v
			return true
		}
	case *string:
		if text, n := msgpack.ScanText(d.B); n > 0 && out != nil && limits.IsUTF8(text) {
			d.take(n)
			*out = string(text)
			return true
		}
	case *[]byte:
		if part, n := msgpack.ScanBin(d.B); n > 0 && out != nil {
			*out = d.own(part)
			d.take(n)
			return true
		}
	}
	return false
}

// Kwargs returns the keyword arguments that match no parameter, for a method with [Method].Kwargs.
// The result is never nil.
func (d *Decoder) Kwargs() python.Kwargs {
	if d.kwargs == nil {
		return python.Kwargs{}
	}
	return d.kwargs
}

// More reports whether there is another value, of a variadic method for instance.
func (d *Decoder) More() bool { return d.Failed == nil && d.Left > 0 }

// Err returns the first error.  If the values are arguments, it is a TypeError for the remote
// caller.
func (d *Decoder) Err() error { return d.Failed }

// next decodes the next value.  The type of out decides whether dicts keep their order.
func (d *Decoder) next(out any) (any, error) {
	if d.Left == 0 {
		return nil, errors.New("there is no such value")
	}
	d.Left--
	if d.IsDecoded || d.boxed {
		v := d.Decoded
		if d.boxed {
			if last := len(d.outer) - 1; len(d.values) == 0 {
				d.values, d.outer = d.outer[last], d.outer[:last]
			}
			v, d.values = d.values[0], d.values[1:]
		}
		if d.Ordered && !python.KeepsOrder(reflect.TypeOf(out)) {
			v = python.Unordered(v)
		}
		return v, nil
	}
	check := msgpack.Check{Data: d.B}
	if err := check.Skip(1, 0); err != nil {
		return nil, err
	}
	part := d.B[:check.Pos]
	d.B = d.B[check.Pos:]
	return python.InOrderFor(python.Msgpack{}, out).ParseValue(part)
}

// take consumes a value of n bytes.
func (d *Decoder) take(n int) {
	d.B = d.B[n:]
	d.Left--
	d.Pos++
}

func (d *Decoder) fail(err error) {
	if d.Method == nil {
		d.Failed = d.fault(fmt.Errorf("core: %s: result: %w", d.Name, err))
		return
	}
	what := fmt.Sprintf("argument %d", d.Pos+1)
	if d.Pos < len(d.Method.Params) {
		what = "argument '" + d.Method.paramName(d.Pos) + "'"
	}
	d.Failed = python.TypeError.New("%s() %s: %v", d.Method.Name, what, err)
}

// fault wraps an error of decoding a result into the call's error.
func (d *Decoder) fault(err error) error {
	if d.Fault == nil {
		return err
	}
	return d.Fault(err)
}
