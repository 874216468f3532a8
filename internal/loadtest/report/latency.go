package report

import (
	"fmt"
	"math"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Latency holds the quantiles of a histogram, in microseconds; all 0 if there was no value.  With too few
// values for a quantile, that quantile is about the maximum.
type Latency struct {
	Count int64   `json:"count"`    // number of values
	Mean  float64 `json:"mean_us"`  // arithmetic mean
	P50   float64 `json:"p50_us"`   // median
	P90   float64 `json:"p90_us"`   // 90th percentile
	P95   float64 `json:"p95_us"`   // 95th percentile
	P99   float64 `json:"p99_us"`   // 99th percentile
	P999  float64 `json:"p999_us"`  // 99.9th percentile
	P9999 float64 `json:"p9999_us"` // 99.99th percentile
	Max   float64 `json:"max_us"`   // largest value
	// Histogram is an HdrHistogram of nanoseconds in its V2 compressed base64 form, from which any
	// quantile can be computed.
	Histogram string `json:"histogram,omitempty"`
}

// LatencyOf returns the quantiles of h, which holds nanoseconds, and with encode the histogram
// itself.  A nil or empty h gives the zero Latency.  h is not kept.
func LatencyOf(h *hdrhistogram.PackedHistogram, encode bool) Latency {
	if h == nil || h.TotalCount() == 0 {
		return Latency{}
	}
	at := h.ValueAtPercentilesSlice([]float64{50, 90, 95, 99, 99.9, 99.99})
	l := Latency{
		Count: h.TotalCount(),
		Mean:  math.Round(h.Mean()) / nanosPerMicro,
		P50:   micros(at[0]), P90: micros(at[1]), P95: micros(at[2]), P99: micros(at[3]), P999: micros(at[4]), P9999: micros(at[5]),
		Max: micros(h.Max()),
	}
	if encode {
		b, err := h.Encode()
		if err != nil {
			panic("report: encode a histogram: " + err.Error()) // encoding to memory cannot fail
		}
		l.Histogram = string(b)
	}
	return l
}

const nanosPerMicro = 1000

func micros(nanos int64) float64 { return float64(nanos) / nanosPerMicro }

// Decode returns the histogram, of nanoseconds.  It is nil, without an error, for a Latency without
// values.  It is an error if the histogram is missing or damaged, or does not match Count.
func (l Latency) Decode() (*hdrhistogram.PackedHistogram, error) {
	if l.Count == 0 && l.Histogram == "" {
		return nil, nil
	}
	if l.Histogram == "" {
		return nil, fmt.Errorf("histogram of %d values is not in the report", l.Count)
	}
	h, err := hdrhistogram.DecodePacked([]byte(l.Histogram))
	if err != nil {
		return nil, fmt.Errorf("histogram: %w", err)
	}
	if h.TotalCount() != l.Count {
		return nil, fmt.Errorf("histogram has %d values, want %d as its count says", h.TotalCount(), l.Count)
	}
	return h, nil
}
