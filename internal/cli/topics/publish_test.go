package topics

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
)

func TestReadLinesCanceled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, failed := new(publication).readLines(ctx, strings.NewReader("a\n"))
		synctest.Wait()
		if len(failed) == 0 || !errors.Is(<-failed, context.Canceled) {
			t.Error("the reader has ended without reporting the cancellation")
		}
	})
}
