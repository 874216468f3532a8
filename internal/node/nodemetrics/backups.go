package nodemetrics

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// NewBackups registers the time of a node's latest scheduled backup, and the backup interval.
// latest returns Unix time, and is called at each scrape.
func NewBackups(reg prometheus.Registerer, every time.Duration, latest func() int64) error {
	at := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "pyro_backup_timestamp_seconds",
		Help: "When this cluster's newest backup in --backup-dir was made, in Unix time, 0 if there is none; absent without that flag.",
	}, func() float64 { return float64(latest()) })
	interval := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "pyro_backup_interval_seconds", Help: "How often the node saves a backup (--backup-every).",
	}, every.Seconds)
	for _, c := range []prometheus.Collector{at, interval} {
		if err := reg.Register(c); err != nil {
			return fmt.Errorf("metrics: %w", err)
		}
	}
	return nil
}
