package report

import (
	"bytes"
	"testing"
	"unicode/utf16"
)

// Windows PowerShell turns the output of "loadtest run -o json > file" into UTF-16.
func TestReadTakesUTF16(t *testing.T) {
	t.Parallel()
	clean := written(t, samples(t)["quiet"])
	var wide []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + string(clean))) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	r, err := Read(bytes.NewReader(wide))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(written(t, r), clean) {
		t.Error("the report differs from that in UTF-8")
	}
}
