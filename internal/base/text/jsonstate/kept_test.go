//lint:file-ignore U1000 Only reflection reads the fields of these types.

package jsonstate

import (
	"database/sql"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

type (
	account struct{ Balance int }
	// with has a saved field and one that is not saved.
	with[Saved, Kept any] struct {
		Saved Saved
		kept  Kept `json:"-"`
	}
	branch struct {
		Tills []*till
		Rules account
	}
	till struct {
		branch *branch  `json:"-"`
		rules  *account `json:"-"`
	}
	folder struct {
		Folders []*folder
		parent  *folder `json:"-"`
	}
)

func wantRefusal(t *testing.T, name string, object any, want string) {
	t.Helper()
	if _, err := New(object); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got %v, want %q", name, err, want)
	}
}

func TestUnsavedPointersIntoTheState(t *testing.T) {
	t.Parallel()
	type index struct{ byName map[string][]*account }
	type config struct{ Limit int }
	const saveIt, saveKeys = "kept can point to a saved jsonstate.account, which a restart or an undone call replaces: export it", "replaces: keep keys"
	first, all := &account{}, []account{{}, {}}
	for name, tt := range map[string]struct {
		object any
		want   string
	}{
		"an index":              {&with[[]*account, map[string]*account]{}, saveIt},
		"an index with entries": {&with[[]*account, map[string]*account]{[]*account{first}, map[string]*account{"a": first, "b": {}}}, saveIt},
		"the last record":       {&with[map[int]*account, *account]{}, saveIt},
		"a set":                 {&with[[]*account, map[*account]bool]{}, "can point to"},
		"a type for the index":  {&with[[]*account, *index]{kept: &index{}}, "can point to"},
		"a library's container": {&with[[]*account, atomic.Pointer[account]]{}, "can point to"},
		"into a slice":          {&with[[]account, *account]{all, &all[1]}, saveKeys},
		"a parent":              {&folder{}, saveKeys},

		"the index is saved":     {&struct{ All, Open []*account }{}, ""},
		"handles":                {&with[[]*struct{ At *time.Time }, struct{ *sql.DB }]{}, ""},
		"a client":               {&with[[]*http.Cookie, *http.Server]{}, ""},
		"callbacks and channels": {&with[[]*account, map[chan *account]func(*account)]{}, ""},
		"back pointers":          {&branch{}, ""},
		"settings":               {&with[[]*account, *config]{}, ""},
		"default settings":       {&with[*config, *config]{&config{}, &config{}}, ""},
		"a constant catalogue":   {&with[[]*account, map[string]*account]{kept: map[string]*account{"a": {}}}, ""},
		"copies":                 {&with[[]*account, map[string]account]{}, ""},
		"the values of a map":    {&with[map[int]account, *account]{}, ""},
	} {
		wantRefusal(t, name, tt.object, tt.want)
	}
}
