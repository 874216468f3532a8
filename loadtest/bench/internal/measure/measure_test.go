package measure

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := func(connect time.Duration) Op {
			return func(context.Context) error {
				time.Sleep(connect + 10*time.Millisecond)
				connect = 0
				return nil
			}
		}
		if got, err := Rate(t.Context(), time.Second, []Op{client(0), client(5 * time.Second)}); got != 200 || err != nil {
			t.Errorf("two clients at 10 ms, one slow to connect: got %v, %v, want 200", got, err)
		}
		failing := func(context.Context) error { return io.EOF }
		if _, err := Rate(t.Context(), time.Second, []Op{client(0), failing}); !errors.Is(err, io.EOF) {
			t.Errorf("a client fails: got %v, want %v", err, io.EOF)
		}
	})
}

func TestTable(t *testing.T) {
	table := Table{Title: "Title", Peer: "peer", Progress: io.Discard}
	for _, v := range []float64{900, 100, 400} {
		table.Add("writes", "peer", v)
		table.Add("writes", "ours", v+600)
	}
	table.Add("reads", "ours", 7)
	const want = `
Title
median (min-max)  peer           ours               × peer
writes            400 (100-900)  1,000 (700-1,500)  2.50 (1.67-7)
reads             -              7 (7-7)            -
`
	var got strings.Builder
	if err := table.Print(&got); err != nil || got.String() != want {
		t.Errorf("got %v%s\nwant%s", err, &got, want)
	}
}
