package sdnotify_test

import (
	"net"
	"path/filepath"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/sdnotify"
)

func TestService(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "notify")
	systemd, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemd.Close()
	s := sdnotify.Service(path)
	for _, row := range []struct {
		tell func() error
		want string
	}{
		{func() error { return s.Ready("no leader yet") }, "READY=1\nSTATUS=no leader yet"},
		{s.Stopping, "STOPPING=1"},
		{func() error { return s.Status("not ready\nREADY=1") }, "STATUS=not ready; READY=1"}, // one line, whatever the text
	} {
		if err := row.tell(); err != nil {
			t.Fatal(err)
		}
		buffer := make([]byte, 100)
		n, err := systemd.Read(buffer)
		if got := string(buffer[:n]); got != row.want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, row.want)
		}
	}
	if err := sdnotify.Service("").Stopping(); err != nil {
		t.Errorf("without systemd: got %v, want nil", err)
	}
	if err := sdnotify.Service(path + "-missing").Stopping(); err == nil {
		t.Error("a socket that does not exist: got no error")
	}
}
