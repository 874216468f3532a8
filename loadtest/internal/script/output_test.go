package script

import (
	"fmt"
	"strings"
	"testing"
)

func TestOutputShowsSomeLinesAndLogsAll(t *testing.T) {
	t.Parallel()
	var shown []string
	var log, all strings.Builder
	o := &output{show: func(line string) { shown = append(shown, line) }, log: &log}
	for i := range 100 {
		fmt.Fprintf(&all, "line %d\r\n", i)
	}
	for _, b := range []byte(all.String()) {
		o.Write([]byte{b})
	}
	if len(shown) != maxShownLines+1 || shown[3] != "line 3" || log.String() != all.String() {
		t.Errorf("shown %q, and logged %d of %d bytes", shown, log.Len(), all.Len())
	}
	if tail := o.tail(); !strings.HasSuffix(tail, ": line 95 | line 96 | line 97 | line 98 | line 99") {
		t.Errorf("the tail is %q", tail)
	}
	o.showAgain()
	o.Write([]byte(strings.Repeat("x", 3*maxLineBytes)))
	if last := shown[len(shown)-1]; len(last) != maxLineBytes {
		t.Errorf("a line without an end was shown with %d bytes", len(last))
	}
}
