package python

import (
	"errors"
	"fmt"
	"math/big"
	"strconv"
	"unicode/utf8"
)

// Limits on integers; package limits has those on values.
const (
	// maxIntDigits is how many decimal digits an integer may have: Python's own limit, because the
	// conversion from and to decimal takes time in proportion to the square of the length.
	maxIntDigits = 4300
	// maxIntBits is how many bits surely fit into maxIntDigits.
	maxIntBits = 14284
)

var (
	errIntTooLong = fmt.Errorf("integer of more than %d digits", maxIntDigits)
	errSurrogate  = errors.New("half of a surrogate pair")
	errTooLong    = errors.New("text, bytes or container of 4 GiB or more")
)

// Empty containers are shared.  That is safe, because nothing can be added to them in place.
var (
	emptyList  any = []any{}
	emptyTuple any = Tuple{}
)

// validText reports whether s is UTF-8 in which lone surrogates are allowed, as in Python's str.
func validText(s string) bool {
	for !utf8.ValidString(s) {
		i := surrogateIndex(s)
		if i < 0 || !utf8.ValidString(s[:i]) {
			return false
		}
		s = s[i+3:]
	}
	return true
}

// surrogateIndex returns the offset of the first UTF-8-encoded surrogate in s, or -1.
func surrogateIndex(s string) int {
	for i := 0; i+2 < len(s); i++ {
		if s[i] == 0xed && s[i+1] >= 0xa0 && s[i+1] <= 0xbf && s[i+2] >= 0x80 && s[i+2] <= 0xbf {
			return i
		}
	}
	return -1
}

// appendSurrogate appends r, a surrogate, as if it were a character, which utf8.AppendRune refuses.
func appendSurrogate(dst []byte, r rune) []byte {
	return append(dst, 0xed, 0x80|byte(r>>6&0x3f), 0x80|byte(r&0x3f))
}

// appendBigInt appends v in decimal.
func appendBigInt(dst []byte, v *big.Int) ([]byte, error) {
	// 2^14286 has 4301 digits, so a longer number is rejected before the costly conversion.
	if v.BitLen() > maxIntBits+2 {
		return dst, errIntTooLong
	}
	start := len(dst)
	dst = v.Append(dst, 10)
	if digits := len(dst) - start; digits > maxIntDigits+1 || (digits > maxIntDigits && v.Sign() > 0) {
		return dst[:start], errIntTooLong
	}
	return dst, nil
}

// parseInt parses an optional sign and decimal digits.  It returns an int64, or a *big.Int if the
// number does not fit.
func parseInt(text []byte) (any, error) {
	digits := text
	if len(text) > 0 && (text[0] == '-' || text[0] == '+') {
		digits = text[1:]
	}
	if len(digits) > maxIntDigits {
		return nil, errIntTooLong
	}
	if n, err := strconv.ParseInt(string(text), 10, 64); err == nil {
		return n, nil
	}
	n, ok := new(big.Int).SetString(string(text), 10)
	if !ok {
		return nil, fmt.Errorf("%s is no integer", excerpt(text))
	}
	return intValue(n), nil
}

// intValue returns n as an int64 if it fits, and otherwise unchanged.
func intValue(n *big.Int) any {
	if n.IsInt64() {
		return n.Int64()
	}
	return n
}
