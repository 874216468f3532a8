package parse_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
)

// check tests the spellings that a parser accepts, and a part of the error for those it refuses.
func check[T comparable](t *testing.T, parser func(string) (T, error), good map[string]T, bad map[string]string) {
	t.Helper()
	for text, want := range good {
		for _, text := range []string{text, " " + text + "\r\n"} {
			if got, err := parser(text); got != want || err != nil {
				t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
			}
		}
	}
	for text, want := range bad {
		if got, err := parser(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, %v; want an error with %q", text, got, err, want)
		}
	}
}

func TestSpellings(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	check(t, parse.Duration,
		map[string]time.Duration{"0": 0, "0.0": 0, "1d": day, "1w": 7 * day, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, "-1d": -day, "2 Days": 2 * day, "1h 30 min": 90 * time.Minute, "10S": 10 * time.Second},
		map[string]string{"": "such as", "-": "such as", "30": "unit", "1M": "months", "1y": "such as", "1,5s": "such as", "1m30": "such as", "1 5s": "such as", "1d-1h": "such as", "16000w": "range"})
	check(t, parse.Size,
		map[string]int64{"0": 0, "0GB": 0, "010": 10, "1e6": 1e6, "256Mi": 256 << 20, "256 MiB": 256 << 20, "256\u00a0mib": 256 << 20, "256M": 256e6, "1.5GB": 15e8, ".5k": 500, "0.1KiB": 102, "7B": 7, "7 bytes": 7},
		map[string]string{"": "such as", "0.5": "whole", "2.5B": "whole", "1.000": "whole", "0.0001KB": "whole", "-1": "such as", "1,5GB": "such as", "1Mbit": "such as", "NaN": "such as", "9e9TB": "range"})
	check(t, parse.Int,
		map[string]int64{"010": 10, "09": 9, "-3": -3, "+3": 3, "0x10": 16, "0o10": 8, "1_000": 1000, "2.0": 2, "1e3": 1000},
		map[string]string{"": "whole", "2.7": "whole", "1.000": "whole", "1,000": "whole", "0x": "whole", "1/1": "whole", "1e19": "range"})
	check(t, parse.Uint, map[string]uint64{"18446744073709551615": math.MaxUint64}, map[string]string{"-1": "0 or more", "2e19": "range"})
	check(t, parse.Bool, map[string]bool{"yes": true, "On": true, "T": true, "1": true, "OFF": false, "no": false, "False": false}, map[string]string{"": "true or false", "2": "true or false"})
	check(t, func(s string) (string, error) { return parse.Choice(s, "info", "warn") },
		map[string]string{"WARN": "warn", "Warning": "warn", "info": "info"}, map[string]string{"w": "want info, warn"})
	nine := time.Date(2026, 12, 1, 9, 0, 0, 0, time.UTC).Unix()
	check(t, func(s string) (int64, error) {
		at, err := parse.Time(s, time.FixedZone("", 7200))
		return at.Unix(), err
	},
		map[string]int64{"2026-12-01 10:00:00+01:00": nine, "2026-12-01 10:00 +0100": nine, "2026-12-01T10:00+01": nine, "2026-12-01t09:00:00,5z": nine, "2026/12/1 9:00 UTC": nine, "2026-12-01 11:00": nine, "2026-12-01": nine - 11*3600},
		map[string]string{"20261201": "such as", "01/12/2026": "such as", "2026-12-01 10:00 CST": "such as", "2026-02-30": "no such", "2026-12-01 25:00": "no such"})
}

func TestRandomValuesRoundTrip(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		n := random.Int64() >> random.IntN(63)
		d := time.Duration(n)
		inDays := fmt.Sprintf("%dw %dd%v", d/(168*time.Hour), d/(24*time.Hour)%7, d%(24*time.Hour))
		check(t, parse.Duration, map[string]time.Duration{d.String(): d, inDays: d, "-" + inDays: -d}, nil)
		check(t, parse.Int, map[string]int64{fmt.Sprintf("%020d", n): n, fmt.Sprintf("%#x", -n): -n}, nil)
		check(t, parse.Size, map[string]int64{fmt.Sprint(n): n, fmt.Sprintf("%d Mi", n>>20): n >> 20 << 20, fmt.Sprintf("%d.%03dkB", n/1000, n%1000): n}, nil)
		at := time.Unix(0, n).In(time.FixedZone("", (random.IntN(96)-48)*900))
		for _, layout := range []string{time.RFC3339Nano, "2006-01-02 15:04:05.999999999 -0700"} {
			if got, err := parse.Time(at.Format(layout), time.UTC); !got.Equal(at) || err != nil {
				t.Fatalf("%q: got %v, %v", at.Format(layout), got, err)
			}
		}
	}
}

func TestRandomTextKeepsItsMeaning(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(3, 4))
	parts := strings.Split("0|1|9|00|.|,|-|+|_|e|x| |d|h|m|M|s|Ki|B|t|:", "|")
	for range 10000 {
		var s string
		for range random.IntN(6) {
			s += parts[random.IntN(len(parts))]
		}
		if want, err := strconv.ParseInt(s, 10, 64); err == nil {
			check(t, parse.Int, map[string]int64{s: want}, nil)
		}
		if want, err := strconv.ParseBool(s); err == nil {
			check(t, parse.Bool, map[string]bool{s: want}, nil)
		}
		if d, err := parse.Duration(s); err == nil && d != 0 && !strings.ContainsAny(s, "dhms") {
			t.Errorf("%q has no unit, but is the duration %v", s, d)
		}
		mantissa, _, _ := strings.Cut(s, "e")
		if n, err := parse.Size(s); err == nil && (n < 0 || n == 0 && strings.ContainsAny(mantissa, "19")) {
			t.Errorf("%q is the size %d", s, n)
		}
	}
}
