package cgroup

import (
	"math"
	"testing"
	"testing/fstest"
)

func TestCores(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		files map[string]string
		want  float64
	}{
		"not Linux":   {nil, math.Inf(1)},
		"no quota":    {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/cpu.max": "max 100000\n"}, math.Inf(1)},
		"a container": {map[string]string{"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/cpu.max": "50000 100000\n"}, 0.5},
		"a lower quota above": {map[string]string{
			"proc/self/cgroup":              "0::/pod/app\n",
			"sys/fs/cgroup/pod/app/cpu.max": "400000 100000\n",
			"sys/fs/cgroup/pod/cpu.max":     "200000 100000\n",
		}, 2},
		"version 1": {map[string]string{
			"proc/self/cgroup":                        "3:cpuset:/\n2:cpu,cpuacct:/app\n0::/\n",
			"sys/fs/cgroup/cpu/app/cpu.cfs_quota_us":  "150000\n",
			"sys/fs/cgroup/cpu/app/cpu.cfs_period_us": "100000\n",
			"sys/fs/cgroup/cpu/cpu.cfs_quota_us":      "-1\n",
			"sys/fs/cgroup/cpu/cpu.cfs_period_us":     "100000\n",
		}, 1.5},
	} {
		root := fstest.MapFS{}
		for path, text := range tt.files {
			root[path] = &fstest.MapFile{Data: []byte(text)}
		}
		if got := Cores(root); got != tt.want {
			t.Errorf("%s: got %v cores, want %v", name, got, tt.want)
		}
	}
}
