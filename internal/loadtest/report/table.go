package report

import (
	"strings"
	"unicode/utf8"
)

// lineWidth is the column at which terminal output wraps.
const lineWidth = 120

// table is a text table.  The first columns are left-aligned, and the rest right-aligned.
type table struct {
	rows [][]string
	left int // number of left-aligned columns; 0 counts as 1
}

func (t *table) add(cells ...string) { t.rows = append(t.rows, cells) }

// write writes the table; the first column is cut if a line would be too long.
func (t *table) write(b *strings.Builder, indent string) {
	var widths []int
	for _, row := range t.rows {
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], utf8.RuneCountInString(cell))
		}
	}
	width := len(indent) + 2*(len(widths)-1)
	for _, w := range widths {
		width += w
	}
	if width > lineWidth {
		widths[0] = max(widths[0]-(width-lineWidth), 8)
	}
	for _, row := range t.rows {
		t.writeRow(b, indent, row, widths)
	}
}

func (t *table) writeRow(b *strings.Builder, indent string, row []string, widths []int) {
	var line strings.Builder
	line.WriteString(indent)
	for i, cell := range row {
		if i > 0 {
			line.WriteString("  ")
		}
		cell = shorten(cell, widths[i])
		pad := strings.Repeat(" ", widths[i]-utf8.RuneCountInString(cell))
		if i < max(t.left, 1) {
			line.WriteString(cell + pad)
		} else {
			line.WriteString(pad + cell)
		}
	}
	b.WriteString(strings.TrimRight(line.String(), " ") + "\n")
}

// writeLines writes a text that may end with lines of a log.  Those keep their layout, and are indented so
// that they cannot pass for lines of the report.
func writeLines(b *strings.Builder, label, text string) {
	lines := strings.Split(strings.ReplaceAll(text, "\t", "    "), "\n")
	writeWrapped(b, label, plain(lines[0]))
	indent := strings.Repeat(" ", utf8.RuneCountInString(label))
	for _, line := range lines[1:] {
		b.WriteString(strings.TrimRight(indent+plain(line), " ") + "\n")
	}
}

// writeWrapped writes label and text, wrapped at lineWidth with a hanging indent.
func writeWrapped(b *strings.Builder, label, text string) {
	indent := strings.Repeat(" ", utf8.RuneCountInString(label))
	line := label
	for i, word := range strings.Fields(text) {
		if i > 0 && utf8.RuneCountInString(line)+1+utf8.RuneCountInString(word) > lineWidth {
			b.WriteString(strings.TrimRight(line, " ") + "\n")
			line = indent + word
			continue
		}
		if i > 0 {
			line += " "
		}
		line += word
	}
	b.WriteString(strings.TrimRight(line, " ") + "\n")
}
