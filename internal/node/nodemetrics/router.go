package nodemetrics

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
)

// NewRouter registers the number of clients whose calls the node forwards to other servers.
func NewRouter(reg prometheus.Registerer, clients func() int) error {
	err := reg.Register(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "pyro_router_clients", Help: "Clients whose calls this node forwards to other servers.",
	}, func() float64 { return float64(clients()) }))
	if err != nil {
		return fmt.Errorf("metrics: %w", err)
	}
	return nil
}
