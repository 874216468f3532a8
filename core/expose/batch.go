package expose

import (
	"context"
	"fmt"

	"github.com/pyro-cluster/pyro-cluster/core/internal/traceback"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// RunBatched runs calls[0], which is a call of m in a batch.  If m.Together is set, it also runs the
// calls of m that directly follow.  It returns the results of the successful calls, and the error of
// the first failed one.  A call is a sequence of name, arguments and keyword arguments.
func (m *Method) RunBatched(ctx context.Context, calls []any) ([]any, error) {
	if together := m.sameAgain(calls); len(together) > 1 {
		return m.runTogether(ctx, together)
	}
	parts, _ := python.Sequence(calls[0])
	result, err := m.runUnpacked(ctx, parts[1], parts[2])
	if err != nil {
		return nil, err
	}
	return []any{result}, nil
}

// sameAgain returns the arguments of the leading calls that m.Together can run.
func (m *Method) sameAgain(calls []any) (together [][]any) {
	if m.Together == nil {
		return nil
	}
	for _, item := range calls {
		parts, _ := python.Sequence(item)
		if len(parts) != 3 || parts[0] != any(m.Name) {
			break
		}
		args, err := m.unpack(parts[1], parts[2])
		if err != nil { // reported when the batch reaches that call
			break
		}
		together = append(together, args)
	}
	return together
}

// runTogether runs several calls with m.Together, and turns a panic into an exception.
func (m *Method) runTogether(ctx context.Context, calls [][]any) (results []any, err error) {
	defer func() {
		if p := recover(); p != nil {
			results, err = nil, traceback.OfPanic(p)
		}
	}()
	results, err = m.Together(ctx, calls)
	if err == nil && len(results) != len(calls) {
		err = fmt.Errorf("core: %s: %d results for %d calls", m.Name, len(results), len(calls))
	}
	return results, err
}

// runUnpacked runs one call of a batch, and turns a panic into an exception.
func (m *Method) runUnpacked(ctx context.Context, args, kwargs any) (result any, err error) {
	defer func() {
		if p := recover(); p != nil {
			result, err = nil, traceback.OfPanic(p)
		}
	}()
	values, err := m.unpack(args, kwargs)
	if err != nil {
		return nil, err
	}
	return m.Run(ctx, values)
}

// unpack binds the arguments of a call in a batch to m's parameters.
func (m *Method) unpack(args, kwargs any) ([]any, error) {
	positional, ok := python.Sequence(args)
	if !ok {
		return nil, python.TypeError.New("%s() argument after * must be an iterable, not %s", m.Name, python.TypeName(args))
	}
	keywords, ok := python.TextItems(kwargs)
	if !ok && kwargs != nil {
		return nil, python.TypeError.New("%s() argument after ** must be a mapping, not %s", m.Name, python.TypeName(kwargs))
	}
	return m.Bind(positional, keywords)
}
