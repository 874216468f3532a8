package varint

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"reflect"
	"testing"
)

var errBad = errors.New("bad message")

// A field is a value, its encoding, and the call that reads it.
type field struct {
	value   any
	encoded []byte
	read    func(*Reader) any
}

func randomField(rng *rand.Rand) field {
	n := rng.Uint64() >> rng.IntN(65)
	data := make([]byte, rng.IntN(1<<rng.IntN(9)))
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	sized := AppendBytes(nil, data)
	return []field{
		{n, AppendUint(nil, n), func(r *Reader) any { return r.Uint() }},
		{-int64(n), binary.AppendVarint(nil, -int64(n)), func(r *Reader) any { return r.Int() }},
		{byte(n), []byte{byte(n)}, func(r *Reader) any { return r.Byte() }},
		{n&1 == 1, AppendBool(nil, n&1 == 1), func(r *Reader) any { return r.Bool() }},
		{string(data), data, func(r *Reader) any { return string(r.Take(len(data))) }},
		{string(data), sized, func(r *Reader) any { return string(r.Bytes()) }},
		{string(data), sized, func(r *Reader) any { return r.Text(len(data)) }},
	}[rng.IntN(7)]
}

// A message that is cut anywhere yields its whole fields, then zero values and the error.
func TestEveryPrefixOfRandomMessages(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		rng := rand.New(rand.NewPCG(seed, 0))
		fields := make([]field, 1+rng.IntN(8))
		var message []byte
		for i := range fields {
			fields[i] = randomField(rng)
			message = append(message, fields[i].encoded...)
		}
		for cut := range len(message) + 1 {
			r, end := NewReader(message[:cut], errBad), 0
			for i, f := range fields {
				want := f.value
				if end += len(f.encoded); end > cut {
					want = reflect.Zero(reflect.TypeOf(want)).Interface()
				}
				if got := f.read(r); got != want || (r.Err() != nil) != (end > cut) || r.Len() != max(cut-end, 0) {
					t.Fatalf("seed %d, %d of %d bytes, field %d: got %#v, %v and %d bytes left, want %#v", seed, cut, len(message), i, got, r.Err(), r.Len(), want)
				}
			}
			if err := r.End(); errors.Is(err, errBad) != (cut < len(message)) {
				t.Fatalf("seed %d, %d of %d bytes: got %v at the end", seed, cut, len(message), err)
			}
		}
	}
}

func TestEncoding(t *testing.T) {
	t.Parallel()
	got := AppendBool(AppendBool(AppendBytes(AppendUint(nil, 1, 300), "ab"), true), false)
	if want := []byte{1, 0xac, 2, 2, 'a', 'b', 1, 0}; !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
}

func TestMalformed(t *testing.T) {
	t.Parallel()
	overflow := append(bytes.Repeat([]byte{0xff}, 10), 1)
	for name, test := range map[string]struct {
		message []byte
		read    func(*Reader)
	}{
		"uint overflows":  {overflow, func(r *Reader) { r.Uint() }},
		"int overflows":   {overflow, func(r *Reader) { r.Int() }},
		"huge length":     {AppendUint(nil, math.MaxUint64, 0), func(r *Reader) { r.Bytes() }},
		"count too high":  {[]byte{3, 0, 0}, func(r *Reader) { r.Count() }},
		"over the limit":  {AppendBytes(nil, "abc"), func(r *Reader) { r.Text(2) }},
		"negative length": {[]byte{1}, func(r *Reader) { r.Take(-1) }},
		"trailing byte":   {[]byte{1, 2}, func(r *Reader) { r.Byte(); _ = r.End() }},
		"caller's check":  {[]byte{1}, (*Reader).Fail},
	} {
		r := NewReader(test.message, errBad)
		if test.read(r); !errors.Is(r.Err(), errBad) || r.More() || r.Rest() != nil {
			t.Errorf("%s: got %v, want %v and nothing left to read", name, r.Err(), errBad)
		}
	}
}

func TestAppendingToAFieldKeepsTheNext(t *testing.T) {
	t.Parallel()
	r := NewReader(append(AppendBytes(nil, "a"), "rest"...), errBad)
	first := append(r.Bytes(), 'x')
	if rest := r.Rest(); string(first) != "ax" || string(rest) != "rest" || r.End() != nil {
		t.Errorf("got %q, %q and %v, want ax, rest and no error", first, rest, r.Err())
	}
}
