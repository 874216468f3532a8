package top

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/term"
)

// screen is a terminal that shows one picture at a time.
type screen struct {
	keys <-chan byte // key presses; closed when reading ends

	out      *os.File
	in       *os.File
	restore  func()
	canceled bool // a deadline can interrupt reads from in
}

// openScreen takes over the terminal out until close is called.
func openScreen(out *os.File) (*screen, error) {
	if !term.IsTerminal(int(out.Fd())) {
		return nil, errors.New("no terminal")
	}
	in, err := os.OpenFile("/dev/tty", os.O_RDWR, 0) // reads from standard input could not be interrupted
	if err != nil {
		return nil, err
	}
	s := &screen{out: out, in: in, canceled: in.SetReadDeadline(time.Time{}) == nil}
	if err := s.raw(); err != nil {
		in.Close()
		return nil, err
	}
	fmt.Fprint(out, "\x1b[?1049h\x1b[?25l") // switch to the alternate screen, and hide the cursor
	keys := make(chan byte)
	s.keys = keys
	go func() { // screen.close ends this goroutine
		defer close(keys)
		key := make([]byte, 1)
		for {
			if _, err := in.Read(key); err != nil {
				return
			}
			keys <- key[0]
		}
	}()
	return s, nil
}

// raw puts the terminal into raw mode.
func (s *screen) raw() error {
	c, err := s.in.SyscallConn() // calling Fd would disable deadlines
	if err != nil {
		return err
	}
	var failed error
	err = c.Control(func(fd uintptr) {
		var before *term.State
		before, failed = term.MakeRaw(int(fd))
		if failed == nil {
			s.restore = func() { c.Control(func(fd uintptr) { term.Restore(int(fd), before) }) }
		}
	})
	return errors.Join(err, failed)
}

// draw calls lines with the terminal's size, and shows the result.
func (s *screen) draw(lines func(room size) []string) {
	width, height, err := term.GetSize(int(s.out.Fd()))
	if err != nil {
		width, height = 80, 24
	}
	var b strings.Builder
	b.WriteString("\x1b[H") // overwrite from the top instead of clearing, to avoid flicker
	for i, line := range lines(size{width, height}) {
		if i > 0 {
			b.WriteString("\r\n")
		}
		b.WriteString(line + "\x1b[K")
	}
	b.WriteString("\x1b[J")
	s.out.WriteString(b.String())
}

// close restores the terminal.
func (s *screen) close() {
	if s.canceled {
		s.in.SetReadDeadline(time.Now())
		for range s.keys { // wait for the reading goroutine to end
		}
	}
	fmt.Fprint(s.out, "\x1b[?25h\x1b[?1049l")
	s.restore()
	s.in.Close()
}
