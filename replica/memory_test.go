package replica

import (
	"log/slog"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

func TestMemoryWarning(t *testing.T) {
	t.Parallel()
	const v1, v2 = "memory.limit_in_bytes", "memory.max"
	for name, tt := range map[string]struct {
		membership, dir, limitFile, limit, stat string
		warnings                                int
	}{
		"version 2":            {"0::/\n", "", v2, "100\n", "anon 76\nshmem 5\n", 2},
		"limit of a parent":    {"0::/pod/bank\n", "pod/", v2, "100\n", "anon 81\n", 2},
		"page cache":           {"0::/\n", "", v2, "100\n", "anon 70\nfile 30\n", 0},
		"no limit":             {"0::/\n", "", v2, "max\n", "anon 99\n", 0},
		"version 1":            {"4:memory:/docker/1\n0::/\n", "memory/", v1, "100\n", "total_rss 81\n", 2},
		"version 1 page cache": {"4:memory:/\n", "memory/", v1, "100\n", "total_cache 30\ntotal_rss 70\n", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			dir := "sys/fs/cgroup/" + tt.dir
			root := fstest.MapFS{
				"proc/self/cgroup":  {Data: []byte(tt.membership)},
				dir + tt.limitFile:  {Data: []byte(tt.limit)},
				dir + "memory.stat": {Data: []byte(tt.stat)},
			}
			var log strings.Builder
			stop := watchMemory(t.Context(), root, slog.New(slog.NewTextHandler(&log, nil)))
			time.Sleep(15 * time.Minute)
			stop()
			if got := strings.Count(log.String(), "limit of memory"); got != tt.warnings {
				t.Errorf("%s: got %d warnings, want %d", name, got, tt.warnings)
			}
		})
	}
}
