package main

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
)

const (
	defaultColumns = 100 // the width if the output is not a terminal
	minColumns     = 40
	maxColumns     = 140 // longer lines are hard to read
	minTextColumns = 30  // minimum width of a list's second column
)

// listItem splits an indented line into its term, with the spaces around it, and its description.
var listItem = regexp.MustCompile(`^( +\S.*?  +)(\S.*)$`)

// reflow wraps a help text at width columns.  Consecutive lines form a paragraph, except indented ones:
// those are list items, whose description begins after two spaces and is wrapped in its column.
func reflow(text string, width int) string {
	var out, paragraph []string
	flush := func() {
		if len(paragraph) > 0 {
			out, paragraph = append(out, wrap("", "", strings.Join(paragraph, " "), width)), nil
		}
	}
	for line := range strings.SplitSeq(text, "\n") {
		if line != "" && line[0] != ' ' {
			paragraph = append(paragraph, line)
			continue
		}
		flush()
		const indent = "          "
		switch item := listItem.FindStringSubmatch(line); {
		case line == "":
			out = append(out, "")
		case item == nil:
			out = append(out, wrap("  ", "    ", line, width))
		case columns(item[1])+minTextColumns > width && columns(line) > width:
			out = append(out, strings.TrimRight(item[1], " "), wrap(indent, indent, item[2], width))
		default:
			out = append(out, wrap(item[1], strings.Repeat(" ", columns(item[1])), item[2], width))
		}
	}
	flush()
	return strings.Join(out, "\n")
}

// wrap fills lines with the words of text.  The first line begins with first, the others with indent.
func wrap(first, indent, text string, width int) string {
	var done strings.Builder
	line, empty := first, true
	for word := range strings.FieldsSeq(text) {
		switch {
		case empty:
			line, empty = line+word, false
		case columns(line)+1+columns(word) > width:
			done.WriteString(line + "\n")
			line = indent + word
		default:
			line += " " + word
		}
	}
	return done.String() + line
}

func columns(s string) int { return utf8.RuneCountInString(s) }

// helpColumns returns the width of help texts.  As in other programs, COLUMNS overrides the terminal.
func helpColumns(machine env.Machine) int {
	n, _ := strconv.Atoi(machine.Variables["COLUMNS"]) // 0 if it is no number
	return min(max(cmp.Or(max(n, 0), machine.TerminalColumns, defaultColumns), minColumns), maxColumns)
}
