package textfile_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

func wide(order binary.AppendByteOrder, s string) (b []byte) {
	for _, unit := range utf16.Encode([]rune("\ufeff" + s)) {
		b = order.AppendUint16(b, unit)
	}
	return b
}

func scan(r io.Reader, limit int) (lines []string, err error) {
	s := textfile.NewScanner(r, limit)
	for s.Scan() {
		lines = append(lines, s.Text())
	}
	return lines, s.Err()
}

func TestEverySavedFormGivesTheSameText(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	letters := []rune("ab #:\tüß€\u0a0d\u0d0a\ufffd😀")
	for range 300 {
		lines := make([]string, 1+random.IntN(5))
		for i := range lines {
			for range random.IntN(9) {
				lines[i] += string(letters[random.IntN(len(letters))])
			}
		}
		clean := strings.Join(lines, "\n") + "\n"
		for _, ending := range []string{"\n", "\r\n", "\r"} {
			text := strings.ReplaceAll(clean, "\n", ending)
			concatenated := "\ufeff" + strings.Join(lines, ending+"\ufeff") + ending
			for _, saved := range [][]byte{[]byte(text), []byte("\ufeff" + text), []byte(concatenated), wide(binary.LittleEndian, text), wide(binary.BigEndian, text)} {
				if got, err := textfile.Decode(saved); string(got) != clean || err != nil {
					t.Fatalf("Decode(%q) = %q, %v; want %q", saved, got, err, clean)
				}
				if got, err := scan(iotest.OneByteReader(bytes.NewReader(saved)), 100); !slices.Equal(got, lines) || err != nil {
					t.Fatalf("scanning %q gives %q, %v; want %q", saved, got, err, lines)
				}
			}
		}
	}
}

func TestDecodeAndScannerAgreeOnAnyBytes(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(3, 4))
	parts := []string{"\xff\xfe", "\xfe\xff", "\ufeff", "\r", "\n", "a", "b\x00", "\x00", "\xd8", "\xdc", "ü"}
	for range 5000 {
		var b []byte
		for range random.IntN(7) {
			b = append(b, parts[random.IntN(len(parts))]...)
		}
		text, err := textfile.Decode(b)
		lines, scanErr := scan(bytes.NewReader(b), 100)
		var want []string
		for line := range strings.Lines(string(text)) {
			want = append(want, strings.TrimSuffix(line, "\n"))
		}
		if (err == nil) != (scanErr == nil) || err == nil && (!slices.Equal(lines, want) || !utf8.Valid(text) || bytes.ContainsAny(text, "\r\x00")) {
			t.Fatalf("%q: Decode gives %q, %v; the scanner %q, %v", b, text, err, lines, scanErr)
		}
	}
}

func TestNULsAndInvalidBytesAreRefused(t *testing.T) {
	t.Parallel()
	for saved, want := range map[string]string{
		"a\r\nb\xfcro\n":                "line 2: not UTF-8",
		"\ufeffa\nb\xfcro\n":            "line 2: not UTF-8",
		"a\x00b\x00":                    "line 1: has a NUL byte",
		"#\x00\n\x00b\x00":              "has a NUL byte",
		"a\nb\x00\r\x00\n\x00":          "line 2: has a NUL byte",
		"\xff\xfe\x00\x00a\x00\x00\x00": "line 1: has a NUL byte",
		"\x00\x00\xfe\xff\x00\x00\x00a": "line 1: has a NUL byte",
		"\xff\xfea\x00b":                "line 1: not UTF-8 or valid UTF-16",
		"\xff\xfe\x00\xd8a\x00":         "line 1: not UTF-8 or valid UTF-16",
		"\xfe\xff\x00\n\xdc\x00\x00a":   "line 2: not UTF-8 or valid UTF-16",
	} {
		_, decodeErr := textfile.Decode([]byte(saved))
		_, _, linesErr := textfile.Lines([]byte(saved))
		_, scanErr := scan(strings.NewReader(saved), 100)
		for _, err := range []error{decodeErr, linesErr, scanErr} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q: got %v, want %q", saved, err, want)
			}
		}
	}
}

func TestLinesSkipsCommentsAndBlankLines(t *testing.T) {
	t.Parallel()
	got, hasComments, err := textfile.Lines([]byte("\ufeff# J\xfcrgen\x00\r\n\r\n \u200ba#b\u00a0\r\n\t#c\r\nd"))
	if want := []textfile.Line{{Number: 3, Text: "a#b"}, {Number: 5, Text: "d"}}; !slices.Equal(got, want) || !hasComments || err != nil {
		t.Errorf("got %v, %v, %v; want %v and comments", got, hasComments, err, want)
	}
}

func TestLimits(t *testing.T) {
	t.Parallel()
	if _, err := textfile.Read(strings.NewReader("abc"), 3); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	if _, err := textfile.Read(strings.NewReader("abcd"), 3); err == nil {
		t.Error("Read accepts more than its limit")
	}
	if got, err := scan(strings.NewReader("abc\nabcd\n"), 3); len(got) != 1 || err == nil || err.Error() != "line 2: longer than 3 bytes" {
		t.Errorf("got %q, %v; want one line and an error for the second", got, err)
	}
}

func TestScannerReturnsCompleteLinesOnly(t *testing.T) {
	t.Parallel()
	broken := errors.New("broken pipe")
	got, err := scan(io.MultiReader(strings.NewReader("y\rhalf"), iotest.ErrReader(broken)), 100)
	if !slices.Equal(got, []string{"y"}) || !errors.Is(err, broken) {
		t.Errorf("got %q, %v; want y and the error", got, err)
	}
}

func TestScannerSkipsComments(t *testing.T) {
	t.Parallel()
	s := textfile.NewScanner(strings.NewReader("# J\xfcrgen\na\n #"), 100)
	s.SkipComments = true
	if !s.Scan() || s.Text() != "a" || s.Line() != 2 || s.Scan() || s.Err() != nil {
		t.Errorf("at line %d: %q, %v; want line 2 alone", s.Line(), s.Text(), s.Err())
	}
}

func TestScannerDoesNotWaitForMoreThanALine(t *testing.T) {
	t.Parallel()
	for _, saved := range []string{"\n", "1\n", "1\r", "\ufeff1\n", string(wide(binary.LittleEndian, "1\n")), string(wide(binary.BigEndian, "1\r"))} {
		synctest.Test(t, func(t *testing.T) {
			r, w := io.Pipe()
			defer w.Close()
			go io.WriteString(w, saved)
			var delivered atomic.Bool
			go func() { delivered.Store(textfile.NewScanner(r, 100).Scan()) }()
			synctest.Wait()
			if !delivered.Load() {
				t.Errorf("%q: the scanner waits for more input", saved)
			}
		})
	}
}

func TestPEMIsCheckedInsideBlocksOnly(t *testing.T) {
	t.Parallel()
	const block = "-----BEGIN X-----\nAAAA\n-----END X-----\n"
	if _, err := textfile.NormalizePEM([]byte("B\xfcro\x00\n" + block + "B\xfcro\n" + block)); err != nil {
		t.Errorf("comments: %v", err)
	}
	for _, damage := range []string{"\xfc", "\x00"} {
		_, err := textfile.NormalizePEM([]byte(block + strings.Replace(block, "AAAA", "AA"+damage+"A", 1)))
		if err == nil || !strings.HasPrefix(err.Error(), "line 5: ") {
			t.Errorf("%q in a block: got %v, want an error for line 5", damage, err)
		}
	}
}
