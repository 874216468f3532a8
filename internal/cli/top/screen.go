package top

import (
	"cmp"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/internal/cli/escape"
)

// size is the size of a terminal, in characters.
type size struct{ width, height int }

// column describes a table column.
type column struct {
	title string
	left  bool // text is aligned left, numbers right
}

var (
	serverColumns = []column{{"SERVER", true}, {"ROLE", true}, {"CLIENTS", false}, {"CALLS/S", false}, {"FAILED/S", false}, {"CPU %", false}, {"MEMORY", false}}
	clientColumns = []column{{"CLIENT", true}, {"CONNECTIONS", false}, {"CALLS/S", false}}
	methodColumns = []column{{"OBJECT", true}, {"METHOD", true}, {"CALLS/S", false}, {"FAILED/S", false}, {"MEAN MS", false}, {"P99 MS", false}, {"RUNNING", false}, {"IN/S", false}, {"OUT/S", false}}
)

// lines returns a picture as text.  Rows that do not fit are left out; a zero size has room for
// all.
func (p *picture) lines(room size, o options) []string {
	var calls, failed float64
	servers := make([][]string, len(p.Servers))
	for i, s := range p.Servers {
		calls, failed = calls+s.Calls, failed+s.Failed
		servers[i] = []string{cmp.Or(s.Name, s.Address), s.Role, fmt.Sprint(s.Clients), rate(s.Calls), rate(s.Failed), rate(s.CPU), bytes(float64(s.Memory))}
		if s.Trouble != "" {
			servers[i] = []string{cmp.Or(s.Name, s.Address), s.Role + "  " + s.Trouble}
		}
	}
	all := []string{fmt.Sprintf("%s  %d servers, %s calls/s, %s failed/s", p.At.Format("15:04:05"), len(p.Servers), rate(calls), rate(failed)), ""}
	if len(p.Members) > 0 && p.Members[0].Problem != "" {
		all[0] += "; members have problems"
	}
	all = append(append(all, table(serverColumns, servers)...), "")
	if o.byClient {
		all = append(all, p.clientLines()...)
	} else {
		all[0] += "   by " + string(o.sort)
		all = append(all, p.memberLines(room)...)
		all = append(all, p.methodLines()...)
	}
	if room.height > 0 {
		all = all[:min(len(all), room.height)]
	}
	for i, line := range all {
		line = escape.Line(line)
		if room.width > 0 && utf8.RuneCountInString(line) > room.width {
			line = string([]rune(line)[:room.width])
		}
		all[i] = line
	}
	return all
}

func (p *picture) methodLines() []string {
	if len(p.Methods) == 0 {
		return append(table(methodColumns, nil), "no calls")
	}
	rows := make([][]string, len(p.Methods))
	for i, m := range p.Methods {
		rows[i] = []string{m.Object, cmp.Or(m.Method, "(all)"), rate(m.Calls), rate(m.Failed), rate(m.Mean), rate(m.P99), rate(m.Running), bytes(m.Received), bytes(m.Sent)}
	}
	return table(methodColumns, rows)
}

func (p *picture) clientLines() []string {
	rows := make([][]string, len(p.Clients))
	for i, c := range p.Clients {
		rows[i] = []string{c.Client, fmt.Sprint(c.Connections), rate(c.Calls)}
	}
	lines := table(clientColumns, rows)
	if p.ClientsTrouble != "" {
		lines = append(lines, "not all: "+p.ClientsTrouble)
	}
	return lines
}

// widest is the maximum width of a cell.
const widest = 40

// table returns a heading and a line for each row.  The last cell of a short row may overflow its
// column.
func table(columns []column, rows [][]string) []string {
	widths := make([]int, len(columns))
	for i, c := range columns {
		widths[i] = len(c.title)
		for _, r := range rows {
			if i < len(r) && (len(r) == len(columns) || i < len(r)-1) {
				widths[i] = max(widths[i], utf8.RuneCountInString(clean(r[i])))
			}
		}
	}
	line := func(cells []string) string {
		var b strings.Builder
		for i, cell := range cells {
			cell = clean(cell)
			pad := strings.Repeat(" ", max(0, widths[i]-utf8.RuneCountInString(cell)))
			if !columns[i].left {
				cell = pad + cell
			} else if i < len(cells)-1 {
				cell += pad
			}
			b.WriteString(cell + "  ")
		}
		return strings.TrimRight(b.String(), " ")
	}
	titles := make([]string, len(columns))
	for i, c := range columns {
		titles[i] = c.title
	}
	lines := []string{line(titles)}
	for _, r := range rows {
		lines = append(lines, line(r))
	}
	return lines
}

// clean escapes and truncates a name, which is untrusted input.
func clean(s string) string {
	s = strings.Map(func(r rune) rune {
		if r < ' ' || (r >= 0x7f && r < 0xa0) {
			return '\uFFFD'
		}
		return r
	}, s)
	if utf8.RuneCountInString(s) > widest && !strings.Contains(s, "  ") {
		return string([]rune(s)[:widest-1]) + "…"
	}
	return s
}

// rate writes a number with three digits or so.
func rate(f float64) string {
	switch {
	case f == 0:
		return "0"
	case f < 10:
		return fmt.Sprintf("%.2f", f)
	case f < 100:
		return fmt.Sprintf("%.1f", f)
	}
	return fmt.Sprintf("%.0f", f)
}

func bytes(n float64) string {
	for _, unit := range []string{"B", "KB", "MB"} {
		if n < 1000 {
			return fmt.Sprintf("%.0f %s", n, unit)
		}
		n /= 1000
	}
	return fmt.Sprintf("%.1f GB", n)
}
