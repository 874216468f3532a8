package report

import (
	"bytes"
	"cmp"
	"compress/zlib"
	"encoding/base64"
	"encoding/binary"
	"math"
	"math/bits"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// noisyService is a simulated service whose latency has a noisy tail.  Times are in seconds.
type noisyService struct {
	name    string
	latency func(rng *rand.Rand) float64
	// stallEvery is the mean time between stalls of 50 to 300 ms, as of a garbage collector or a busy
	// machine.  All calls wait for a stall's end.  Zero means none.
	stallEvery float64
	// busy is the utilization of the workers for which the calls of an open loop queue.  Zero means no queue.
	busy float64
}

// typicalLatency is the median of all noisy services.
const typicalLatency = 0.04

func logNormal(sigma float64) func(*rand.Rand) float64 {
	return func(rng *rand.Rand) float64 { return typicalLatency * math.Exp(sigma*rng.NormFloat64()) }
}

// withSlowCalls makes a share of the calls take factor times as long as the others.
func withSlowCalls(share float64, factor func(*rand.Rand) float64) func(*rand.Rand) float64 {
	return func(rng *rand.Rand) float64 {
		latency := logNormal(0.05)(rng)
		if rng.Float64() < share {
			latency *= factor(rng)
		}
		return latency
	}
}

func times(factor float64) func(*rand.Rand) float64 {
	return func(*rand.Rand) float64 { return factor }
}

// pareto has no finite variance.
func pareto(rng *rand.Rand) float64 { return math.Pow(1-rng.Float64(), -1/2.0) }

var (
	wideService   = noisyService{name: "log-normal", latency: logNormal(0.5)}
	paretoService = noisyService{name: "Pareto tail", latency: withSlowCalls(0.2, pareto)}
	spikyService  = noisyService{name: "3 % slow", latency: withSlowCalls(0.03, times(6))}

	noisyServices = []noisyService{
		wideService, paretoService, spikyService,
		{name: "1 % very slow", latency: withSlowCalls(0.01, times(20))},
		{name: "stalls", latency: logNormal(0.2), stallEvery: 4},
		{name: "queue", latency: logNormal(0.5), busy: 0.5},
	}
)

// noisyRun is a run against a noisy service, with the default intervals of 100 ms.
type noisyRun struct {
	noisyService
	rate    float64 // calls a second in an open loop
	callers int     // the size of a closed loop, used if rate is 0
	length  float64
	// change returns the latency of a call that was due at a time, given what it would be.  It may be nil.
	change func(due, latency float64) float64
}

// calls returns the calls of a run, in the order in which they end.
func (n noisyRun) calls(rng *rand.Rand) []call {
	var stalls []call
	for at := n.stallEvery * rng.ExpFloat64(); n.stallEvery > 0 && at < n.length; at += n.stallEvery * rng.ExpFloat64() {
		stalls = append(stalls, call{due: at, took: 0.05 + 0.25*rng.Float64()})
	}
	drift := math.Exp(0.02 * rng.NormFloat64()) // no two runs find the machine in the same state
	serve := func(due, begin float64) call {
		end := begin + drift*n.latency(rng)
		for _, stall := range stalls {
			if end > stall.due && end < stall.end() {
				end = stall.end()
			}
		}
		if n.change != nil {
			end = due + n.change(due, end-due)
		}
		return call{due: due, took: end - due}
	}
	var calls []call
	for range n.callers {
		for due := typicalLatency * rng.Float64(); due < n.length; due = calls[len(calls)-1].end() {
			calls = append(calls, serve(due, due))
		}
	}
	var free []float64 // when each worker is free
	if n.busy > 0 {
		free = make([]float64, int(math.Ceil(n.rate*typicalLatency/n.busy)))
	}
	for i := range int(n.rate * n.length) {
		due := float64(i) / n.rate
		if len(free) == 0 {
			calls = append(calls, serve(due, due))
			continue
		}
		worker := slices.Index(free, slices.Min(free))
		calls = append(calls, serve(due, max(due, free[worker])))
		free[worker] = calls[i].end()
	}
	slices.SortStableFunc(calls, func(a, b call) int { return cmp.Compare(a.end(), b.end()) })
	return calls
}

func (c call) end() float64 { return c.due + c.took }

// report returns the report of the run, which has one phase.
func (n noisyRun) report(seed uint64) *Report {
	const interval = 0.1
	r := &Report{Schema: Schema, Load: Load{Mode: "closed", Callers: n.callers, DurationS: n.length, SettleS: 2}}
	if n.rate > 0 {
		r.Load.Mode, r.Load.Callers, r.Load.Steps = "open", 1000, []Step{{Rate: n.rate, ForS: n.length}}
	}
	calls := n.calls(rand.New(rand.NewPCG(seed, 7)))
	total, inTime := newCounter(), 0
	var encoder quickEncoder
	var lastReply, nextDue, longestGap float64 // nextDue is that of the first call that no reply has overtaken
	for i := 0; len(calls) > 0 || float64(i)*interval < n.length; i++ {
		v := Interval{From: round(float64(i) * interval), To: round(float64(i+1) * interval)}
		c, gap := newCounter(), 0.0
		for ; len(calls) > 0 && calls[0].end() < v.To; calls = calls[1:] {
			ended := calls[0]
			c.add(ended.took, "")
			total.add(ended.took, "")
			if n.rate == 0 {
				gap = max(gap, ended.took)
				continue
			}
			if round(nextDue) < n.length {
				gap = max(gap, ended.end()-max(lastReply, nextDue))
			}
			lastReply, nextDue = ended.end(), max(nextDue, ended.due+1/n.rate)
		}
		if v.To <= n.length {
			inTime += int(c.good)
		}
		v.Counts, v.Rate = encoder.counts(c), float64(c.good)/interval
		v.GapMS, longestGap = gap*1e3, max(longestGap, gap)
		r.Intervals = append(r.Intervals, v)
	}
	r.Total = Phase{Name: "run", To: r.Intervals[len(r.Intervals)-1].To, Rate: float64(inTime) / n.length, Counts: total.counts()}
	r.Total.GapMS = longestGap * 1e3
	r.Phases = []Phase{r.Total}
	return r
}

// quickEncoder encodes histograms without compressing them.  The library's own encoder allocates a
// megabyte for each, which would take nine tenths of the calibration's time.
type quickEncoder struct{ zlib *zlib.Writer }

// counts returns the counts of an interval.
func (e *quickEncoder) counts(c *counter) Counts {
	counts := Counts{Good: c.good, Latency: LatencyOf(c.hist, false)}
	if c.good == 0 {
		return counts
	}
	var buckets []byte
	next := int64(0)
	for nanos, n := range c.hist.ForEachBucket {
		// The geometry of newCounter has steps of 64 ns, which double after 2,048 and then every 1,024 buckets.
		doublings := max(0, bits.Len64(uint64(nanos>>6))-11)
		index := int64(doublings)*1024 + nanos>>(6+doublings)
		if index > next {
			buckets = binary.AppendVarint(buckets, next-index) // a run of empty buckets
		}
		buckets, next = binary.AppendVarint(buckets, n), index+1
	}
	const plainCookie, compressedCookie = 0x1c849313, 0x1c849314
	plain, _ := binary.Append(nil, binary.BigEndian, []uint32{plainCookie, uint32(len(buckets)), 0, 3})
	plain, _ = binary.Append(plain, binary.BigEndian, []uint64{100, uint64(10 * time.Minute), math.Float64bits(1)})
	var stored bytes.Buffer
	if e.zlib == nil {
		e.zlib, _ = zlib.NewWriterLevel(&stored, zlib.NoCompression)
	}
	e.zlib.Reset(&stored)
	e.zlib.Write(append(plain, buckets...))
	e.zlib.Close()
	header, _ := binary.Append(nil, binary.BigEndian, []uint32{compressedCookie, uint32(stored.Len())})
	counts.Latency.Histogram = base64.StdEncoding.EncodeToString(append(header, stored.Bytes()...))
	return counts
}

func TestQuickEncoder(t *testing.T) {
	t.Parallel()
	for _, v := range (noisyRun{noisyService: paretoService, rate: 200, length: 1}).report(1).Intervals {
		h, err := v.Latency.Decode()
		got := LatencyOf(h, false)
		got.Histogram = v.Latency.Histogram
		if err != nil || got != v.Latency {
			t.Errorf("got %+v, %v; want %+v", got, err, v.Latency)
		}
	}
}
