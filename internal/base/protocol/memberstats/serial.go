package memberstats

import (
	"context"
	"sync/atomic"
	"time"
)

// Serial watches an object that runs one method at a time, apart from the requests for it.  Such a
// method goes on when its caller has given up.  The zero value is idle.
type Serial struct{ since atomic.Pointer[time.Time] }

// Enter and Leave surround a method.
func (s *Serial) Enter() { s.since.Store(new(time.Now())) }
func (s *Serial) Leave() { s.since.Store(nil) }

type serialKey struct{}

// WithSerial returns a context for naming.Serve, whose reports then include s.
func WithSerial(ctx context.Context, s *Serial) context.Context {
	return context.WithValue(ctx, serialKey{}, s)
}

// AddSerial returns r with the running method of the context's [Serial], if there is one.
func AddSerial(ctx context.Context, r Report) Report {
	if s, ok := ctx.Value(serialKey{}).(*Serial); ok {
		if since := s.since.Load(); since != nil {
			r.Blocked = time.Since(*since).Seconds()
			r.Oldest = max(r.Oldest, r.Blocked)
		}
	}
	return r
}
