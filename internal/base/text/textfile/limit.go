package textfile

import (
	"errors"
	"io"
	"os"
)

// ErrTooLarge is the error of [ReadAtMost].
var ErrTooLarge = errors.New("the input is too large")

// ReadAtMost is [io.ReadAll] for at most limit bytes, and decodes nothing.  It refuses a larger
// regular file without reading it.
func ReadAtMost(r io.Reader, limit int) ([]byte, error) {
	if f, ok := r.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > int64(limit) {
			return nil, ErrTooLarge
		}
	}
	content, err := io.ReadAll(io.LimitReader(r, int64(limit)+1))
	if err == nil && len(content) > limit {
		return nil, ErrTooLarge
	}
	return content, err
}
