package sandbox

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/sys"
)

// Module is the name of the import module.
const Module = "pyro_cluster"

// worldFunc is a host function that modules import.  Its parameters are byte strings, each passed
// as an address and a length, followed by numbers.
type worldFunc struct {
	texts, numbers int
	run            func(ctx context.Context, v *visit, texts [][]byte, numbers []uint64) (answer []byte, err error)
}

// worldFuncs are the host functions.  Each returns the length of its result, which the module then
// fetches with take.  For an error the length is negative, and the result is its text.
var worldFuncs = map[string]worldFunc{
	"about": {run: func(_ context.Context, v *visit, _ [][]byte, _ []uint64) ([]byte, error) { return v.About, nil }},
	"state": {run: func(_ context.Context, v *visit, _ [][]byte, _ []uint64) ([]byte, error) { return v.outcome.State, nil }},
	"call": {texts: 3, run: func(ctx context.Context, v *visit, texts [][]byte, _ []uint64) ([]byte, error) {
		if err := checkNames(texts[0], texts[1]); err != nil {
			return nil, err
		}
		return v.ask(func() ([]byte, error) { return v.world.Call(ctx, string(texts[0]), string(texts[1]), texts[2]) })
	}},
	"save": {texts: 1, run: func(ctx context.Context, v *visit, texts [][]byte, _ []uint64) ([]byte, error) {
		v.outcome.State = texts[0]
		return v.ask(func() ([]byte, error) { return nil, v.world.Save(ctx, texts[0]) })
	}},
	"answer": {texts: 1, run: func(_ context.Context, v *visit, texts [][]byte, _ []uint64) ([]byte, error) {
		v.outcome.Answer, v.outcome.Refusal = texts[0], ""
		return nil, nil
	}},
	"refuse": {texts: 1, run: func(_ context.Context, v *visit, texts [][]byte, _ []uint64) ([]byte, error) {
		v.outcome.Answer, v.outcome.Refusal = nil, cmp.Or(string(texts[0]), "refused")
		return nil, nil
	}},
	"end": {texts: 1, run: func(_ context.Context, v *visit, texts [][]byte, _ []uint64) ([]byte, error) {
		v.outcome.Then, v.outcome.State = End, texts[0]
		return nil, errEnds
	}},
	"go_to": {texts: 2, run: func(ctx context.Context, v *visit, texts [][]byte, _ []uint64) ([]byte, error) {
		if err := checkNames(texts[0]); err != nil {
			return nil, err
		}
		site := string(texts[0])
		if _, err := v.ask(func() ([]byte, error) { return nil, v.world.Leads(ctx, site) }); err != nil {
			return nil, err
		}
		v.outcome.Then, v.outcome.Site, v.outcome.State = Go, site, texts[1]
		return nil, errEnds
	}},
	"stay": {texts: 1, numbers: 1, run: func(_ context.Context, v *visit, texts [][]byte, numbers []uint64) ([]byte, error) {
		v.outcome.Then, v.outcome.State = Stay, texts[0]
		v.outcome.Wake = wakeAfter(int64(numbers[0]))
		return nil, errEnds
	}},
}

// maxWakeMillis keeps times within a [time.Duration].
const maxWakeMillis = 1 << 40

// wakeAfter returns how long an agent stays, or 0 if it stays until it is called.
func wakeAfter(millis int64) time.Duration {
	if millis == -1 { // Modules use this common spelling of "no timeout".
		return 0
	}
	if isOverdue := millis < 0; isOverdue {
		return time.Millisecond
	}
	return time.Duration(min(millis, maxWakeMillis)) * time.Millisecond
}

// maxNameBytes bounds the names of objects, methods and sites, which the world may keep.
const maxNameBytes = 1 << 10

func checkNames(names ...[]byte) error {
	for _, name := range names {
		if len(name) > maxNameBytes {
			return stopf("it passed a name of %d bytes, and may pass %d", len(name), maxNameBytes)
		}
	}
	return nil
}

// errEnds means that the module has chosen its next step, which ends the visit.
var errEnds = errors.New("the visit ends")

// ask calls the World with the module's meter paused.
func (v *visit) ask(f func() ([]byte, error)) ([]byte, error) {
	v.calls++
	if v.calls > v.Limits.Calls {
		return nil, stopf("it made more than %d calls in one visit", v.Limits.Calls)
	}
	v.meter.pause()
	defer v.meter.resume()
	answer, err := f()
	if len(answer) > v.Limits.Message {
		return nil, errors.New("the result has " + size(len(answer)) + ", and an agent takes " + size(v.Limits.Message))
	}
	return answer, err
}

// exportWorld makes the host functions available to all modules of a runtime.
//
// Stored data: the modules of stored agents import them, so their names and signatures must stay.
func exportWorld(ctx context.Context, r wazero.Runtime) error {
	b := r.NewHostModuleBuilder(Module)
	i32 := []api.ValueType{api.ValueTypeI32}
	for name, f := range worldFuncs {
		var params []api.ValueType
		for range f.texts {
			params = append(params, api.ValueTypeI32, api.ValueTypeI32)
		}
		for range f.numbers {
			params = append(params, api.ValueTypeI64)
		}
		b.NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(func(ctx context.Context, m api.Module, stack []uint64) {
			ctx.Value(visitKey{}).(*visit).serve(ctx, m, f, stack)
		}), params, i32).Export(name)
	}
	b.NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(func(ctx context.Context, m api.Module, stack []uint64) {
		ctx.Value(visitKey{}).(*visit).take(ctx, m, uint32(stack[0]))
	}), i32, nil).Export("take")
	b.NewFunctionBuilder().WithGoModuleFunction(api.GoModuleFunc(func(context.Context, api.Module, []uint64) {}), nil, nil).Export(checkName)
	_, err := b.Instantiate(ctx)
	return err
}

// serve runs a function for the module.
func (v *visit) serve(ctx context.Context, m api.Module, f worldFunc, stack []uint64) {
	texts := make([][]byte, f.texts)
	for i := range texts {
		address, length := uint32(stack[2*i]), uint32(stack[2*i+1])
		if int(length) > v.Limits.Message {
			v.end(ctx, m, stopf("it passed %s at once, and may pass %s", size(int(length)), size(v.Limits.Message)))
		}
		text, ok := m.Memory().Read(address, length)
		if !ok {
			v.end(ctx, m, stopf("it passed an address outside of its memory"))
		}
		texts[i] = append(newBuffer(len(text))[:0], text...) // copy, since the module's memory changes and is reused
	}
	answer, err := f.run(ctx, v, texts, stack[2*f.texts:])
	if stop, ok := errors.AsType[*Stop](err); ok {
		v.end(ctx, m, stop)
	}
	if err == errEnds {
		exit(ctx, m, 0)
	}
	if ctx.Err() != nil {
		exit(ctx, m, sys.ExitCodeContextCanceled)
	}
	v.taken = answer
	stack[0] = api.EncodeI32(int32(len(answer)))
	if err != nil {
		text := cmp.Or(err.Error(), "error")
		v.taken = []byte(text[:min(len(text), maxErrorBytes)])
		stack[0] = api.EncodeI32(-int32(len(v.taken)))
	}
}

// maxErrorBytes bounds the text of an error that a module gets.
const maxErrorBytes = 4096

// take copies the last answer to the module.
func (v *visit) take(ctx context.Context, m api.Module, to uint32) {
	if !m.Memory().Write(to, v.taken) {
		v.end(ctx, m, stopf("it wanted an answer outside of its memory"))
	}
}

// end ends the module for a reason.  It does not return.
func (v *visit) end(ctx context.Context, m api.Module, reason *Stop) {
	v.stop = reason
	exit(ctx, m, 1)
}

// exit ends the module as the function proc_exit of WASI does.  It does not return.
func exit(ctx context.Context, m api.Module, code uint32) {
	_ = m.CloseWithExitCode(ctx, code) // it only frees memory
	panic(sys.NewExitError(code))
}
