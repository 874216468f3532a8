package loadtest

import (
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/failover"
)

type mailer struct{}

func (mailer) Mail() {}

func TestOnewayWarningSkipsFailingMember(t *testing.T) {
	t.Parallel()
	d, err := core.Listen("127.0.0.1:0", core.DaemonOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	go d.Serve(t.Context())
	uri, err := d.Register("mailer", mailer{}, expose.Options{Oneway: []string{"mail"}})
	if err != nil {
		t.Fatal(err)
	}
	gone := uri
	gone.Object = "gone"
	cfg := &Config{method: "mail"}
	cfg.Timeout = time.Minute
	r := &run{cfg: cfg, target: &target{cfg: cfg}}
	r.doubtOneway(t.Context(), []failover.Member{{URI: gone}, {URI: uri}, {URI: uri}})
	if len(r.problems) != 1 || r.fatal {
		t.Errorf("got %q, fatal %t; want one warning", r.problems, r.fatal)
	}
}
