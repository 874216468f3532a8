package gateway

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"iter"
	"net/http"
	"strconv"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/display"
)

// maxCells bounds a table, including its empty cells.  Dicts with different keys make a table that
// grows with the square of their number, so the limit on a result's size does not bound it.
const maxCells = 10_000_000

// sendTable sends a result as CSV (RFC 4180).
func sendTable(w http.ResponseWriter, value any) error {
	rows, size := table(value)
	if size > maxCells {
		return python.ValueError.New("the table would have %d cells, and the limit is %d: ask for json or ndjson", size, maxCells)
	}
	var b bytes.Buffer
	out := csv.NewWriter(&b) // With UseCRLF, it would drop the carriage returns within cells.
	separator := ""
	for row := range rows {
		// The last row has no line break, so that a single value can go straight into a spreadsheet cell.
		b.WriteString(separator)
		separator = "\r\n"
		if err := out.WriteAll([][]string{row}); err != nil {
			return err
		}
		b.Truncate(b.Len() - len("\n"))
	}
	send(w, http.StatusOK, formats[asCSV].media+"; charset=utf-8", b.Bytes())
	return nil
}

// table returns the rows of a result, each of which is valid until the next, and the number of cells:
//
//   - a list of dicts gives a row with all keys, and a row for each dict
//   - a list of lists gives a row for each inner list
//   - any other list gives a row with one cell for each item
//   - a dict gives a row with key and value for each of its items
//   - anything else gives one cell
func table(value any) (rows iter.Seq[[]string], size int64) {
	switch value := value.(type) {
	case []any:
		if columns, ok := columnsOf(value); ok {
			return recordRows(columns, value), int64(len(columns)) * int64(1+len(value))
		}
		for _, item := range value {
			size += countCells(item)
		}
		return rowsOf(value, cells), size
	case python.Dict:
		for _, item := range value {
			size += 1 + countCells(item.Value)
		}
		return rowsOf(value, func(item python.Pair) []string { return append([]string{cell(item.Key)}, cells(item.Value)...) }), size
	}
	return rowsOf([]any{value}, cells), 1
}

func rowsOf[T any](items []T, row func(T) []string) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		for _, item := range items {
			if !yield(row(item)) {
				return
			}
		}
	}
}

// columnsOf numbers the keys of all dicts in a list, in order of first appearance.  ok is false if
// there are no keys, or an item is not a dict.
func columnsOf(list []any) (columns map[string]int, ok bool) {
	columns = make(map[string]int)
	for _, item := range list {
		d, isDict := item.(python.Dict)
		if !isDict {
			return nil, false
		}
		for _, p := range d {
			key := plainText(p.Key)
			if _, seen := columns[key]; !seen {
				columns[key] = len(columns)
			}
		}
	}
	return columns, len(columns) > 0
}

func recordRows(columns map[string]int, records []any) iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		row := make([]string, len(columns))
		for key, i := range columns {
			row[i] = cell(key)
		}
		if !yield(row) {
			return
		}
		for _, record := range records {
			clear(row)
			for _, p := range record.(python.Dict) {
				row[columns[plainText(p.Key)]] = cell(p.Value)
			}
			if !yield(row) {
				return
			}
		}
	}
}

func countCells(value any) int64 {
	if list, ok := value.([]any); ok {
		return int64(len(list))
	}
	return 1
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
		return display.CSVCell(value)
	case fmt.Stringer: // a large number, or the address of an object
		return value.String()
	}
	return plainText(value)
}
