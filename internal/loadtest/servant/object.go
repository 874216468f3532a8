package servant

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/big"
	"os"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
	"github.com/pyro-cluster/pyro-cluster/internal/base/sys/flock"
	"github.com/pyro-cluster/pyro-cluster/internal/loadtest/ledger"
)

// maxPart bounds what one call of ledger() returns.
const maxPart = 1 << 20

// A servant raises this exception only if it cannot write a call to its ledger.
const (
	errNotRun python.ExceptionClass = "builtins.OSError"
	// notRunPrefix begins the exception's message.
	notRunPrefix string = "not run: "
)

// NotRun reports whether err means that a servant, in Go or Python, did not run a call because it
// could not write to its ledger, as when its disk is full.  To other code such a reply looks like
// an exception that the method raised.
func NotRun(err error) bool {
	e, ok := errors.AsType[*python.Exception](err)
	// Only the text tells this exception from others of its class.
	return ok && e.Class == errNotRun && strings.HasPrefix(e.Text(), notRunPrefix)
}

// object is the state of a servant.
type object struct {
	member string
	append func(ledger.ID) error // adds a call to the ledger; nil without one
	noted  func(id ledger.ID, call string, result []byte) error
	peers  []string    // ledger paths of all members; nil unless members look up each other's calls
	file   io.ReaderAt // the ledger file; nil without a ledger
	close  func() error
}

// newObject returns the object of a member, with a ledger at path unless that is empty.
func newObject(member, path string) (*object, error) {
	if path == "" {
		return &object{member: member, close: func() error { return nil }}, nil
	}
	file, err := lockedLedger(path)
	if err != nil {
		return nil, err
	}
	w, err := ledger.Create(path)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &object{
		member: member,
		append: w.Append,
		noted:  w.AppendNoted,
		file:   file,
		close:  func() error { return errors.Join(w.Close(), unlock(file)) },
	}, nil
}

// lockedLedger opens a ledger and locks it until the file is closed.  If two servants shared a
// ledger, both would return it, and each call would count twice.
func lockedLedger(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|os.O_CREATE, 0o644)
	if err != nil {
		return nil, fmt.Errorf("servant: %w", err)
	}
	if err := flock.Lock(f); err != nil {
		f.Close()
		return nil, fmt.Errorf("servant: ledger %s is in use by another server (%w): give each one of its own", path, err)
	}
	return f, nil
}

// unlock closes a locked file.
func unlock(f *os.File) error {
	return errors.Join(flock.Unlock(f), f.Close())
}

// servant lists the methods by hand, which makes calls cheaper than reflection does.
func (o *object) servant() *expose.Servant {
	value := []expose.Param{{Name: "value"}}
	s := &expose.Servant{Class: "Loadtest", Methods: []expose.Method{
		o.work("add", []expose.Param{{Name: "a"}, {Name: "b"}}, func(args []any) (any, error) { return add(args[0], args[1]) }),
		o.work("echo", value, func(args []any) (any, error) { return args[0], nil }),
		o.work("oneway", value, func([]any) (any, error) { return nil, nil }),
		{Name: "who", Func: func(context.Context, []any) (any, error) { return o.member, nil }},
	}}
	s.Methods[2].Oneway = true
	if o.file != nil {
		s.Methods = append(s.Methods, expose.Method{
			Name:   "ledger",
			Params: []expose.Param{{Name: "offset"}, {Name: "size"}},
			Func:   func(_ context.Context, args []any) (any, error) { return o.part(args[0], args[1]) },
		})
	}
	return s
}

// work returns a method that records each call in the ledger before it runs.
func (o *object) work(name string, params []expose.Param, run func(args []any) (any, error)) expose.Method {
	return expose.Method{Name: name, Params: params, Func: func(ctx context.Context, args []any) (any, error) {
		if o.peers != nil {
			return o.runNoted(ctx, args, run)
		}
		if o.append != nil {
			if err := o.append(core.CallInfoFrom(ctx).CorrelationID); err != nil {
				return nil, errNotRun.New("%s%v", notRunPrefix, err)
			}
		}
		return run(args)
	}}
}

// runNoted runs a call whose outcome other members may look up.  The ledger entry is the call's
// only effect, so the result is computed first and written with it.
func (o *object) runNoted(ctx context.Context, args []any, run func(args []any) (any, error)) (any, error) {
	result, failed := run(args)
	b, err := python.Msgpack{}.AppendValue(nil, result)
	if err != nil {
		return nil, err
	}
	if err := o.noted(core.CallInfoFrom(ctx).CorrelationID, string(core.CallIDFrom(ctx)), b); err != nil {
		return nil, errNotRun.New("%s%v", notRunPrefix, err)
	}
	return result, failed
}

// outcome looks up the outcome of a call of any member, for [expose.Options].
func (o *object) outcome(_ context.Context, call string) (result any, ran bool, err error) {
	for _, path := range o.peers {
		b, ran, err := ledger.Refuse(path, call)
		if err != nil {
			return nil, false, err
		}
		if ran {
			result, err := python.Msgpack{}.ParseValue(b)
			return result, true, err
		}
	}
	return nil, false, nil
}

// add is Python's a + b for numbers.
func add(a, b any) (any, error) {
	x, isInt := a.(int64)
	y, areInts := b.(int64)
	if sum := x + y; isInt && areInts && (sum < x) == (y < 0) {
		return sum, nil
	}
	if x, y := toInt(a), toInt(b); x != nil && y != nil {
		return x.Add(x, y), nil
	}
	f, okF := toFloat(a)
	g, okG := toFloat(b)
	if !okF || !okG {
		return nil, python.TypeError.New("add() adds numbers, got %T and %T", a, b)
	}
	return f + g, nil
}

// toInt returns a copy of an integer; nil if v is none.
func toInt(v any) *big.Int {
	switch v := v.(type) {
	case int64:
		return big.NewInt(v)
	case *big.Int:
		return new(big.Int).Set(v)
	}
	return nil
}

func toFloat(v any) (f float64, ok bool) {
	if i := toInt(v); i != nil {
		f, _ = i.Float64()
		return f, !math.IsInf(f, 0)
	}
	f, ok = v.(float64)
	return f, ok
}

// part returns up to size bytes of the ledger file, from offset on: none at its end.
func (o *object) part(offset, size any) (any, error) {
	from, ok1 := offset.(int64)
	n, ok2 := size.(int64)
	if !ok1 || !ok2 || from < 0 || n < 0 {
		return nil, python.ValueError.New("ledger(%v, %v): want an offset and a size of at least 0", offset, size)
	}
	part := make([]byte, min(n, maxPart))
	read, err := o.file.ReadAt(part, from)
	if err != nil && err != io.EOF {
		return nil, err
	}
	return part[:read], nil
}
