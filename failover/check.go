package failover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/core"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// This file refuses options that are wrong by themselves, and warns of options that have no effect.

// needsCheck reports whether any option is set that can be wrong.
func (o *Options) needsCheck() bool { return len(o.RetryOn) > 0 || o.HedgeAfter != 0 }

// check validates the options, and returns the classes of RetryOn.  It runs at the first call, because
// New returns no error, and because an error may be registered after New.
func (o *Options) check() (exceptionClasses, error) {
	if err := o.checkHedgeAfter(); err != nil {
		return nil, &core.LocalError{Err: fmt.Errorf("failover: Options.HedgeAfter: %w", err)}
	}
	var classes exceptionClasses
	for _, target := range o.RetryOn {
		class, err := classOf(target)
		if err != nil {
			return nil, &core.LocalError{Err: fmt.Errorf("failover: Options.RetryOn: %w", err)}
		}
		classes = append(classes, class)
	}
	return classes, nil
}

func (o *Options) checkHedgeAfter() error {
	switch {
	case o.HedgeAfter == 0:
		return nil
	case o.HedgeAfter < 0:
		return fmt.Errorf("%v is negative", o.HedgeAfter)
	case o.NoHedging:
		return errors.New("it cannot be combined with NoHedging")
	case o.Pick != nil:
		return errors.New("it cannot be combined with Pick, which turns hedging off")
	case o.AttemptTimeout > 0:
		return errors.New("it cannot be combined with AttemptTimeout, which cancels slow attempts")
	}
	return nil
}

// classOf returns the exception class that an entry of [Options].RetryOn stands for.
func classOf(target error) (python.ExceptionClass, error) {
	if target == nil {
		return "", errors.New("an entry is nil")
	}
	if class, ok := target.(python.ExceptionClass); ok {
		if !strings.Contains(string(class), ".") {
			return "", fmt.Errorf(`the class %q lacks its module, as in "builtins.OSError"`, string(class))
		}
		return class, nil
	}
	if _, ok := errors.AsType[*python.Exception](target); ok {
		return "", fmt.Errorf("%q is an exception, want its class", target)
	}
	class := python.ExceptionOf(target).Class
	if class == python.RuntimeError {
		return "", fmt.Errorf("the error %q would arrive as a RuntimeError: register it with python.RegisterError or python.RegisterErrorValue", target)
	}
	return class, nil
}

// isReplicated reports whether a member is a replica of a replicated object.  Only the writes of such
// an object have the contract [expose.Numbered].
func isReplicated(m core.Metadata) bool {
	for _, contract := range m.Contracts {
		if contract.Repeat() == expose.Numbered {
			return true
		}
	}
	return false
}

// warnOfIneffectiveOptions logs, once for each option, that it applies to no method of a member's object.
func (p *Proxy) warnOfIneffectiveOptions(ctx context.Context, m core.Metadata) {
	warn := func(option, reason string) {
		p.opts.Logger.LogAttrs(ctx, slog.LevelWarn, "option has no effect", slog.String("group", p.group),
			slog.String("option", option), slog.String("reason", reason))
	}
	if len(p.opts.RetryOn) > 0 {
		if reason := p.whyIneffective(m, mayRetryException, "no method is read-only or idempotent"); reason != "" {
			p.retryOnWarning.Do(func() { warn("RetryOn", reason) })
		}
	}
	if p.opts.HedgeAfter > 0 {
		if reason := p.whyIneffective(m, mayHedgeAfter, "no method is read-only or hedged"); reason != "" {
			p.hedgeAfterWarning.Do(func() { warn("HedgeAfter", reason) })
		}
	}
}

// whyIneffective returns why an option for the given contracts applies to no call of an object, or "".
func (p *Proxy) whyIneffective(m core.Metadata, applies func(expose.Contract) bool, noMethod string) string {
	qualifies := func(method string) bool {
		return applies(mergeContracts(p.opts.Contracts[method], m.Contracts[method]))
	}
	switch {
	case isReplicated(m):
		return "the object is replicated"
	case len(m.Methods) == 0: // the server does not list its methods
		return ""
	case len(m.Attrs) > 0 || slices.ContainsFunc(m.Methods, qualifies): // reading an attribute is read-only
		return ""
	}
	return noMethod
}
