package gateway

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// sendTable sends a result as CSV (RFC 4180).
func sendTable(w http.ResponseWriter, value any) error {
	var b bytes.Buffer
	rows := csv.NewWriter(&b)
	rows.UseCRLF = true
	if err := rows.WriteAll(table(value)); err != nil {
		return err
	}
	// Omit the last line break, so that a single value can go straight into a spreadsheet cell.
	send(w, http.StatusOK, formats[asCSV].media+"; charset=utf-8", bytes.TrimSuffix(b.Bytes(), []byte("\r\n")))
	return nil
}

// table returns the rows of a result:
//
//   - a list of dicts gives a row with all keys, and a row for each dict
//   - a list of lists gives a row for each inner list
//   - any other list gives a row with one cell for each item
//   - a dict gives a row with key and value for each of its items
//   - anything else gives one cell
func table(value any) [][]string {
	switch value := value.(type) {
	case []any:
		if columns, ok := columnsOf(value); ok {
			return recordRows(columns, value)
		}
		rows := make([][]string, len(value))
		for i, item := range value {
			rows[i] = cells(item)
		}
		return rows
	case python.Dict:
		rows := make([][]string, len(value))
		for i, item := range value {
			rows[i] = append([]string{cell(item.Key)}, cells(item.Value)...)
		}
		return rows
	}
	return [][]string{{cell(value)}}
}

// columnsOf returns the keys of all dicts in a list, in order of first appearance.  ok is false if
// there are no keys, or an item is not a dict.
func columnsOf(list []any) (columns []string, ok bool) {
	seen := make(map[string]bool)
	for _, item := range list {
		d, isDict := item.(python.Dict)
		if !isDict {
			return nil, false
		}
		for _, p := range d {
			if name := cell(p.Key); !seen[name] {
				seen[name] = true
				columns = append(columns, name)
			}
		}
	}
	return columns, len(columns) > 0
}

func recordRows(columns []string, records []any) [][]string {
	rows := [][]string{columns}
	for _, record := range records {
		row := make([]string, len(columns))
		for _, p := range record.(python.Dict) {
			row[slices.Index(columns, cell(p.Key))] = cell(p.Value)
		}
		rows = append(rows, row)
	}
	return rows
}

// cells returns one cell for each item of a list, or a single cell for any other value.
func cells(value any) []string {
	list, ok := value.([]any)
	if !ok {
		return []string{cell(value)}
	}
	row := make([]string, len(list))
	for i, item := range list {
		row[i] = cell(item)
	}
	return row
}

// cell returns a value as spreadsheets read it.
func cell(value any) string {
	switch value := value.(type) {
	case bool:
		return strings.ToUpper(strconv.FormatBool(value))
	case string:
		return escapeFormula(value)
	case fmt.Stringer: // a large number, or the address of an object
		return value.String()
	}
	return plainText(value)
}

// escapeFormula puts an apostrophe in front of text that a spreadsheet would take for a formula, and run
// (OWASP, "CSV Injection").  Numbers stay as they are.
func escapeFormula(text string) string {
	if text == "" || strings.IndexByte("=+-@\t\r", text[0]) < 0 {
		return text
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return text
	}
	return "'" + text
}
