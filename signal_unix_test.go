//go:build unix

package pyrocluster_test

import (
	"errors"
	"net/http"
	"os"
	"strconv"
	"syscall"
	"testing"

	pc "github.com/pyro-cluster/pyro-cluster"
	"github.com/pyro-cluster/pyro-cluster/internal/testutil/testport"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

type Slow struct{ entered, release chan struct{} }

func (s Slow) Work() {
	close(s.entered)
	<-s.release
}

func TestSignalDrains(t *testing.T) {
	startNode(t)
	port := testport.Reserve(t)
	t.Setenv("PCLUSTER_SERVE_HTTP_PORT", strconv.Itoa(port))
	slow := Slow{make(chan struct{}), make(chan struct{})}
	serve(t, "slow", slow, pc.Options{})
	cluster := connect(t)
	called := make(chan error)
	go func() { called <- cluster.Proxy("slow").Call(t.Context(), "work", nil) }()
	<-slow.entered

	if err := syscall.Kill(os.Getpid(), syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	awaitHTTP(t, port, "/readyz", http.StatusServiceUnavailable, "stopping")
	eventually(t, func() error {
		if _, err := cluster.Names.Members(t.Context(), "slow"); !errors.Is(err, naming.ErrUnknownName) {
			return errors.New("the server has not left its group")
		}
		return nil
	})
	close(slow.release)
	if err := <-called; err != nil {
		t.Errorf("the call in flight: %v", err)
	}
	awaitHTTP(t, port, "/livez", 0, "")
}
