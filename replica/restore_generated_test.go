package replica

import (
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// register is the state of the generated objects.
type register struct {
	Entries map[string]int `xml:"-"`
	Rows    []registerRow  `json:"-"` // the entries, since XML has no maps
	Memo    string
	Extra   any `xml:"-"`
	Serial  int
}

type registerRow struct {
	Key   string
	Value int
}

// The ways in which a generated object restores.
const (
	restoresAll  = "correct"
	keepsEntries = "keeps old entries"
	dropsSerial  = "drops a field"
)

// generatedKind says how a generated object behaves.  It is no field of the object, so that a zero
// object behaves alike.  Only TestGeneratedRestores uses it.
var generatedKind struct{ encoding, restore string }

func (r *register) Snapshot() ([]byte, error) {
	if generatedKind.encoding == "JSON" {
		return json.Marshal(r)
	}
	saved := *r
	for key, value := range r.Entries {
		saved.Rows = append(saved.Rows, registerRow{key, value})
	}
	slices.SortFunc(saved.Rows, func(a, b registerRow) int { return strings.Compare(a.Key, b.Key) })
	return xml.Marshal(saved)
}

func (r *register) Restore(state []byte) error {
	if generatedKind.restore != keepsEntries {
		*r = register{}
	}
	unmarshal := xml.Unmarshal
	if generatedKind.encoding == "JSON" {
		unmarshal = json.Unmarshal
	}
	if err := unmarshal(state, r); err != nil {
		return err
	}
	if r.Entries == nil {
		r.Entries = map[string]int{}
	}
	for _, row := range r.Rows {
		r.Entries[row.Key] = row.Value
	}
	r.Rows = nil
	if generatedKind.restore == dropsSerial {
		r.Serial = 0
	}
	return nil
}

// randomRegister returns a state whose values may change when they are first loaded.
func randomRegister(random *rand.Rand) *register {
	texts := []string{"", "tea", "Café", "Caf\xc3", "\xff", "\xfe", "\xed\xa0\xbd", "\ufffd", "\x00", "<\u2028>"}
	text := func() string { return texts[random.IntN(len(texts))] }
	extras := []any{
		nil, 1.5, text(), int64(1<<53 + 1), uint64(1<<64 - 1), registerRow{text(), 1}, struct{ Z, A int }{1, 2},
		json.Number("1.50"), json.Number("1e-400"), []byte(text()), []any{text(), int64(1<<62 + 1)},
	}
	r := &register{Memo: text(), Extra: extras[random.IntN(len(extras))], Serial: 1 + random.IntN(1000)}
	for range random.IntN(5) {
		if r.Entries == nil {
			r.Entries = map[string]int{}
		}
		r.Entries[text()] = random.IntN(3)
	}
	return r
}

func TestGeneratedRestores(t *testing.T) {
	for _, encoding := range []string{"JSON", "XML"} {
		for _, restore := range []string{restoresAll, keepsEntries, dropsSerial} {
			t.Run(encoding+" "+restore, func(t *testing.T) {
				generatedKind.encoding, generatedKind.restore = encoding, restore
				synctest.Test(t, func(t *testing.T) {
					for seed := range uint64(100) {
						checkGeneratedRestore(t, seed)
					}
				})
			})
		}
	}
}

func checkGeneratedRestore(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 1))
	saved, target := randomRegister(random), randomRegister(random)
	target.Entries = map[string]int{"deleted": 1}
	if generatedKind.restore == keepsEntries && saved.Entries == nil {
		saved.Entries = map[string]int{} // null would clear the map, and so hide the fault
	}
	log, err := transfer(t, saved, target, 1, 1)
	outcome := fmt.Sprintf("seed %d, state %#v: got %v and the log %q", seed, saved, err, log)

	isIndistinguishable := generatedKind.restore == dropsSerial && generatedKind.encoding != "JSON"
	switch {
	case generatedKind.restore == restoresAll:
		if err != nil {
			t.Fatalf("%s, want no error", outcome)
		}
	case isIndistinguishable:
		if err != nil || !strings.Contains(log, "WARN") {
			t.Fatalf("%s, want a warning", outcome)
		}
	case !errors.Is(err, errNotReproduced):
		t.Fatalf("%s, want a refusal", outcome)
	}
	_, err = transfer(t, saved, target, 1, 2)
	_, isBlocked := errors.AsType[*lossError](err)
	if losesJSON := generatedKind.restore == dropsSerial && !isIndistinguishable; isBlocked != losesJSON || err != nil && !isBlocked {
		t.Fatalf("seed %d, state %#v: another build gets %v", seed, saved, err)
	}
}

func TestAppendingRestoreIsRefused(t *testing.T) {
	t.Parallel()
	appending := func(lines string) Object {
		return scripted{
			func() ([]byte, error) { return []byte(lines), nil },
			func(state []byte) error { lines += string(state); return nil },
		}
	}
	synctest.Test(t, func(t *testing.T) {
		_, err := transfer(t, appending("new\n"), appending("old\n"), 1, 1)
		wantNotReproduced(t, err)
	})
}
