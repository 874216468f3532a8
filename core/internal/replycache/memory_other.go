//go:build !(linux || darwin || freebsd || netbsd || openbsd || dragonfly)

package replycache

import "errors"

func newMemory(size int) *memory { return &memory{make([]byte, size)} }

// file stands for a table in a directory, which needs files that processes share as memory.
type file struct{ *memory }

const pieceBytes = 1 << 20

var errNoFiles = errors.New("answers cannot be kept in a directory on this system")

func createFile(string, [16]byte, int) (*file, error) { return nil, errNoFiles }
func openFile(string, [16]byte) (*file, error)        { return nil, errNoFiles }
func sweepFiles(string)                               {}
func checkDir(string) error                           { return errNoFiles }

func (f *file) reserve(int) error { return errNoFiles }
func (f *file) ask(ID) Answer     { return Answer{} }
func (f *file) isOver() bool      { return true }
func (f *file) close()            {}
func (f *file) remove()           {}
