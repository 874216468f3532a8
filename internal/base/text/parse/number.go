package parse

import (
	"errors"
	"math/big"
	"regexp"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
)

// decimal matches an unsigned number in lower case, such as 12, 1_000, .5 or 1e6.
const decimal = `(?:\d+(?:_\d+)*(?:\.\d*)?|\.\d+)(?:e[+-]?\d{1,2})?`

var (
	decimalPattern  = regexp.MustCompile(`^[+-]?` + decimal + `$`)
	prefixedPattern = regexp.MustCompile(`^[+-]?0[xob]`)
	// groupedPattern matches 1.000, which is one to some people and a thousand to others.
	groupedPattern = regexp.MustCompile(`^[+-]?[1-9]\d{0,2}\.\d{3}$`)
	sizePattern    = regexp.MustCompile(`^\+?(` + decimal + `)[\s\p{Zs}]*([a-z]*)$`)

	errWhole = errors.New("want a whole number without separators, such as 1000")
	errRange = errors.New("out of range")
)

// Int parses a whole number.  Leading zeros do not make it octal; 0x, 0o and 0b choose a base.
func Int(s string) (int64, error) {
	n, err := whole(s)
	if err != nil {
		return 0, err
	}
	if !n.IsInt64() {
		return 0, errRange
	}
	return n.Int64(), nil
}

// Uint is [Int] for numbers that cannot be negative.
func Uint(s string) (uint64, error) {
	n, err := whole(s)
	switch {
	case err != nil:
		return 0, err
	case n.Sign() < 0:
		return 0, errors.New("want 0 or more")
	case !n.IsUint64():
		return 0, errRange
	}
	return n.Uint64(), nil
}

func whole(s string) (*big.Int, error) {
	s = strings.ToLower(textfile.Trim(s))
	if prefixedPattern.MatchString(s) {
		if n, ok := new(big.Int).SetString(s, 0); ok {
			return n, nil
		}
	}
	if decimalPattern.MatchString(s) && !groupedPattern.MatchString(s) {
		if n := exact(s); n.IsInt() {
			return n.Num(), nil
		}
	}
	return nil, errWhole
}

// exact returns the value of a text that matches decimalPattern.
func exact(s string) *big.Rat {
	n, ok := new(big.Rat).SetString(strings.ReplaceAll(s, "_", ""))
	if !ok { // more than a million decimal places
		return big.NewRat(1, 1<<62)
	}
	return n
}

var sizeUnits = map[string]int64{
	"": 1, "byte": 1, "bytes": 1,
	"k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
}

// Size parses a number of bytes, such as 4096, 256M, 256 MiB or 1.5Gi.  As in Kubernetes, K, M, G
// and T are powers of 1000, and Ki, Mi, Gi and Ti powers of 1024; case and a final B do not matter.
// The result is rounded down, but never to 0, which often means "no limit".
func Size(s string) (int64, error) {
	errSize := errors.New("want a size such as 4096, 500MB or 1.5GiB")
	m := sizePattern.FindStringSubmatch(strings.ToLower(textfile.Trim(s)))
	if m == nil {
		return 0, errSize
	}
	unit, ok := sizeUnits[strings.TrimSuffix(m[2], "b")]
	if !ok {
		return 0, errSize
	}
	n := exact(m[1])
	n.Mul(n, big.NewRat(unit, 1))
	bytes := new(big.Int).Quo(n.Num(), n.Denom())
	switch {
	case unit == 1 && (!n.IsInt() || groupedPattern.MatchString(m[1])), n.Sign() > 0 && bytes.Sign() == 0:
		return 0, errors.New("want a whole number of bytes, or a unit as in 0.5GiB")
	case !bytes.IsInt64():
		return 0, errRange
	}
	return bytes.Int64(), nil
}
