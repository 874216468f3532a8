package expose

import (
	"context"
	"fmt"
	"math"

	"github.com/pyro-cluster/pyro-cluster/core/internal/bufpool"
	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
	"github.com/pyro-cluster/pyro-cluster/core/internal/msgpack"
	"github.com/pyro-cluster/pyro-cluster/core/internal/wire"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Encoder writes the arguments of a call, or the result of a method ([Method].Direct), one value
// after the other and without boxing them.  Errors are sticky: the first one fails the call.
type Encoder struct {
	msgpack.Written // the output, for package core

	Replacer python.Replacer // sees each value before serializers do; nil for none

	to *boxing // collects the values in place of Written; nil if they are encoded
}

// Int writes an int.
func (e *Encoder) Int(v int) { e.Int64(int64(v)) }

// Int64 writes an int.
func (e *Encoder) Int64(v int64) {
	if e.to != nil {
		e.value(v)
		return
	}
	e.N++
	e.B = msgpack.AppendInt(e.B, v)
}

// Uint64 writes an int.
func (e *Encoder) Uint64(v uint64) {
	if e.to != nil {
		e.value(v)
		return
	}
	e.N++
	e.B = msgpack.AppendUint(e.B, v)
}

// Float64 writes a float.
func (e *Encoder) Float64(v float64) {
	if e.to != nil {
		e.value(v)
		return
	}
	e.N++
	e.B = msgpack.AppendFloat(e.B, v)
}

// Bool writes a bool.
func (e *Encoder) Bool(v bool) {
	if e.to != nil {
		e.value(v)
		return
	}
	e.N++
	e.B = msgpack.AppendBool(e.B, v)
}

// Nil writes None.
func (e *Encoder) Nil() {
	if e.to != nil {
		e.value(nil)
		return
	}
	e.N++
	e.B = append(e.B, msgpack.Nil)
}

// String writes a str.  Text that is not UTF-8 is an error.
func (e *Encoder) String(v string) {
	if e.to != nil || !limits.IsUTF8String(v) || uint64(len(v)) > math.MaxUint32 {
		e.value(v)
		return
	}
	e.N++
	e.B = msgpack.AppendText(e.B, v)
}

// Bytes writes bytes; nil is None.  A large v is not copied: do not change an argument
// before the call has returned, nor ever a slice that a method has returned.
func (e *Encoder) Bytes(v []byte) {
	if e.to != nil || v == nil || uint64(len(v)) > math.MaxUint32 {
		e.value(v)
		return
	}
	e.N++
	if len(v) >= wire.LargeBytes && e.Large == nil {
		e.B = msgpack.AppendBinHeader(e.B, len(v))
		e.Large, e.Cut = v, len(e.B)
		return
	}
	e.B = append(msgpack.AppendBinHeader(bufpool.Grown(e.B, len(v)+5), len(v)), v...)
}

// Value writes any value that serializers take.
func (e *Encoder) Value(v any) {
	switch v := v.(type) {
	case []byte:
		e.Bytes(v)
	case string:
		e.String(v)
	case int:
		e.Int(v)
	case int64:
		e.Int64(v)
	case float64:
		e.Float64(v)
	case bool:
		e.Bool(v)
	default:
		e.value(v)
	}
}

func (e *Encoder) value(v any) {
	e.N++
	if e.to != nil {
		e.to.add(v)
		return
	}
	var err error
	e.B, err = python.Msgpack{Replacer: e.Replacer}.AppendValue(e.B, v)
	if err != nil && e.Failed == nil {
		e.Failed = err
	}
}

// Join copies the large value that Bytes has borrowed into the buffer.
func (e *Encoder) Join() {
	if e.Large != nil {
		e.B = bufpool.Insert(e.B, e.Cut, e.Large)
		e.Large = nil
	}
}

// Err returns the first error.
func (e *Encoder) Err() error { return e.Failed }

// boxing collects the result of an Encoder as a Go value, unencoded.
type boxing struct {
	value any
	tuple python.Tuple // the tuple being written; nil if there is none
}

func (b *boxing) begin(n int) {
	b.tuple = make(python.Tuple, 0, n)
	b.value = b.tuple
}

func (b *boxing) add(v any) {
	if b.tuple != nil {
		b.tuple = append(b.tuple, v)
		v = b.tuple
	}
	b.value = v
}

// runDirect runs Direct with values that were decoded already.
func (m *Method) runDirect(ctx context.Context, args []any) (any, error) {
	var value boxing
	result := Encoder{to: &value}
	decoder := &Decoder{Method: m, boxed: true}
	decoder.Ordered = m.Ordered
	if m.Kwargs {
		last := len(args) - 1
		args, decoder.kwargs = args[:last], args[last].(python.Kwargs)
	}
	decoder.values, decoder.Left = args, len(args)
	if err := m.Direct(ctx, decoder, &result); err != nil {
		return nil, err
	}
	if result.N > 1 || result.N < 0 {
		return nil, m.ErrResultCount(result.N)
	}
	return value.value, nil
}

// ErrResultCount is the error of a Direct that wrote n results.
func (m *Method) ErrResultCount(n int) error {
	return fmt.Errorf("core: %s wrote %d results, want one (several are a Tuple)", m.Name, n)
}
