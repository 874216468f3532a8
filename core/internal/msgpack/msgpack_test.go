package msgpack

import (
	"math"
	"strings"
	"testing"
)

// TestHeads writes values and containers of each size class, and reads their heads again, whole and
// cut off.
func TestHeads(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name string
		data []byte
		kind Kind
		n    uint64
		size int
	}{
		{"true", AppendBool(nil, true), IsBool, 1, 1},
		{"false", AppendBool(nil, false), IsBool, 0, 1},
		{"none", []byte{Nil}, IsNil, 0, 1},
		{"float", AppendFloat(nil, 1.5), IsFloat, math.Float64bits(1.5), 9},
		{"float of 32 bits", []byte{0xca, 0x3f, 0xc0, 0, 0}, IsFloat, math.Float64bits(1.5), 5},
		{"text of 31", AppendText(nil, strings.Repeat("x", 31)), IsText, 31, 1},
		{"text of 32", AppendText(nil, strings.Repeat("x", 32)), IsText, 32, 2},
		{"text of 256", AppendText(nil, strings.Repeat("x", 256)), IsText, 256, 3},
		{"text of 65536", AppendText(nil, strings.Repeat("x", 65536)), IsText, 65536, 5},
		{"bytes of 255", AppendBinHeader(nil, 255), IsBin, 255, 2},
		{"bytes of 256", AppendBinHeader(nil, 256), IsBin, 256, 3},
		{"bytes of 65536", AppendBinHeader(nil, 65536), IsBin, 65536, 5},
		{"array of 15", AppendArrayHeader(nil, 15), IsArray, 15, 1},
		{"array of 16", AppendArrayHeader(nil, 16), IsArray, 16, 3},
		{"array of 65536", AppendArrayHeader(nil, 65536), IsArray, 65536, 5},
		{"map of 15", AppendMapHeader(nil, 15), IsMap, 15, 1},
		{"map of 16", AppendMapHeader(nil, 16), IsMap, 16, 3},
		{"map of 65536", AppendMapHeader(nil, 65536), IsMap, 65536, 5},
		{"extension of 1", AppendExtHeader(nil, 5, 1), IsExt, 2, 1},
		{"extension of 3", AppendExtHeader(nil, 5, 3), IsExt, 4, 2},
		{"extension of 16", AppendExtHeader(nil, -1, 16), IsExt, 17, 1},
		{"extension of 256", AppendExtHeader(nil, 5, 256), IsExt, 257, 3},
		{"extension of 65536", AppendExtHeader(nil, 5, 65536), IsExt, 65537, 5},
		{"unused code", []byte{0xc1}, IsUnknown, 0, 1},
	}
	for _, tt := range tests {
		if kind, n, size := ReadHead(tt.data); kind != tt.kind || n != tt.n || size != tt.size {
			t.Errorf("%s: got %d, %d, %d, want %d, %d, %d", tt.name, kind, n, size, tt.kind, tt.n, tt.size)
		}
		for cut := range tt.size {
			if _, _, size := ReadHead(tt.data[:cut]); size != 0 {
				t.Errorf("%s: %d of %d bytes: got a head of %d", tt.name, cut, tt.size, size)
			}
		}
	}
}

// TestIntegers has the first and the last integer of each size.
func TestIntegers(t *testing.T) {
	t.Parallel()
	for _, v := range []int64{0, 127, 128, 255, 256, 65535, 65536, math.MaxUint32, math.MaxUint32 + 1, math.MaxInt64,
		-1, -32, -33, -128, -129, -32768, -32769, math.MinInt32, math.MinInt32 - 1, math.MinInt64} {
		data := AppendInt(nil, v)
		if got, size := ScanInt(data); got != v || size != len(data) {
			t.Errorf("%d: % x: got %d in %d bytes", v, data, got, size)
		}
	}
	data := AppendUint(nil, math.MaxUint64)
	if kind, n, _ := ReadHead(data); kind != IsUint || n != math.MaxUint64 {
		t.Errorf("% x: got %d, %d", data, kind, n)
	}
	if _, size := ScanInt(data); size != 0 {
		t.Errorf("% x: got an int64", data)
	}
}

// TestCountFitsInt checks that the count of an array or a map fits into an int of 32 bits.  It
// gives scanCount the number as an integer, because the head of an array of that length would make
// a reader that believes it allocate gigabytes.
func TestCountFitsInt(t *testing.T) {
	t.Parallel()
	for _, n := range []uint64{math.MaxInt32, math.MaxInt32 + 1, math.MaxUint32} {
		if count, size := scanCount(AppendUint(nil, n), IsInt); count != math.MaxInt32 || size != 5 {
			t.Errorf("%d: got %d, %d, want %d, 5", n, count, size, math.MaxInt32)
		}
	}
}
