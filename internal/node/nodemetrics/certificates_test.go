package nodemetrics

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
)

func TestCertificates(t *testing.T) {
	t.Parallel()
	reg := prometheus.NewPedanticRegistry()
	all := []Certificate{
		{"node-cert", "CN=n1", time.Unix(100, 0)},
		{"node-ca", "CN=old", time.Unix(50, 0)},
		{"node-ca", "CN=old", time.Unix(200, 0)}, // renewed
		{"node-ca", "CN=old", time.Unix(70, 0)},
	}
	if err := NewCertificates(reg, func() []Certificate { return all }); err != nil {
		t.Fatal(err)
	}
	got := gather(t, reg)
	const name = "pyro_certificate_expiry_timestamp_seconds"
	if len(got) != 2 || got[name+"{flag=node-cert}{subject=CN=n1}"] != 100 || got[name+"{flag=node-ca}{subject=CN=old}"] != 200 {
		t.Errorf("got %v", got)
	}
	if problems, err := testutil.GatherAndLint(reg); err != nil || len(problems) > 0 {
		t.Errorf("lint: %v, %v", problems, err)
	}
	for i := range 200 {
		all = append(all, Certificate{"tls-ca", fmt.Sprint(i), time.Unix(1, 0)})
	}
	if got := gather(t, reg); len(got) != maxCertificates {
		t.Errorf("of many authorities: got %d series, want %d", len(got), maxCertificates)
	}
	if err := NewCertificates(reg, nil); err == nil {
		t.Error("registered twice: got no error")
	}
}
