package display

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// signedNumber matches the numbers that begin like a formula.  A spreadsheet does not know "-Inf".
var signedNumber = regexp.MustCompile(`^[+-](\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$`)

// CSVCell puts an apostrophe in front of text that a spreadsheet would take for a formula, and run
// (OWASP, "CSV Injection").  Numbers stay as they are.
func CSVCell(text string) string {
	first, _ := utf8.DecodeRuneInString(text)
	if !strings.ContainsRune("=+-@\t\r\n＝＋－＠", first) || signedNumber.MatchString(text) {
		return text
	}
	return "'" + text
}
