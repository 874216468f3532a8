package tcpdial

import (
	"context"
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// TestFirst: a name with several addresses costs no more than what the first of them that
// answers needs, however many others are silent.
func TestFirst(t *testing.T) {
	t.Parallel()
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		switch address {
		case "answers":
			c, _ := net.Pipe()
			return c, nil
		case "refuses":
			return nil, syscall.ECONNREFUSED
		case "unusable":
			return nil, syscall.EADDRNOTAVAIL
		}
		<-ctx.Done() // a machine that is down
		return nil, context.Cause(ctx)
	}
	for _, tt := range []struct {
		name      string
		addresses []string
		took      time.Duration
		err       error
	}{
		{"one", []string{"answers"}, 0, nil},
		{"refused, then one", []string{"refuses", "answers"}, 0, nil},
		{"silent, then one", []string{"silent", "answers"}, stagger, nil},
		{"two silent, then one", []string{"silent", "silent", "answers"}, 2 * stagger, nil},
		{"all refuse", []string{"refuses", "refuses"}, 0, syscall.ECONNREFUSED},
		{"no IPv6, then refused", []string{"unusable", "refuses"}, 0, syscall.ECONNREFUSED},
		{"refused, then no IPv6", []string{"refuses", "unusable"}, 0, syscall.ECONNREFUSED},
		{"no IPv6, then silent", []string{"unusable", "silent"}, time.Second, context.DeadlineExceeded},
		{"one may yet answer", []string{"refuses", "silent", "refuses"}, time.Second, context.DeadlineExceeded},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				start := time.Now()
				c, err := first(ctx, dial, tt.addresses)
				if !errors.Is(err, tt.err) || (c == nil) != (tt.err != nil) {
					t.Errorf("got %v, %v, want %v", c, err, tt.err)
				}
				if took := time.Since(start); took != tt.took {
					t.Errorf("took %v, want %v", took, tt.took)
				}
			})
		})
	}
}
