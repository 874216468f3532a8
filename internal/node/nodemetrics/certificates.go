package nodemetrics

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Certificate is a certificate that a node uses, or a CA that it trusts.
type Certificate struct {
	Flag    string // the flag that names its file
	Subject string
	Expires time.Time
}

// maxCertificates bounds the series: a directory may hold all CAs of an operating system.
const maxCertificates = 50

var expiry = desc("pyro_certificate_expiry_timestamp_seconds",
	"When a certificate of this node, or a CA that it trusts, expires, in Unix time; flag names its file.", "flag", "subject")

// NewCertificates registers the expiry time of each certificate.  list is called at each scrape.
func NewCertificates(reg prometheus.Registerer, list func() []Certificate) error {
	if err := reg.Register(certificates(list)); err != nil {
		return fmt.Errorf("metrics: %w", err)
	}
	return nil
}

type certificates func() []Certificate

// Describe implements prometheus.Collector.
func (f certificates) Describe(c chan<- *prometheus.Desc) { c <- expiry }

// Collect implements prometheus.Collector.  Of several certificates with one name the last to
// expire counts: it has replaced the others.
func (f certificates) Collect(c chan<- prometheus.Metric) {
	type key struct{ flag, subject string }
	last := map[key]time.Time{}
	for _, cert := range f() {
		k := key{cert.Flag, cert.Subject}
		if _, seen := last[k]; !seen && len(last) == maxCertificates {
			continue
		}
		if cert.Expires.After(last[k]) {
			last[k] = cert.Expires
		}
	}
	for k, expires := range last {
		gauge(c, expiry, float64(expires.Unix()), k.flag, k.subject)
	}
}
