package core

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"

	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

type callAccount struct {
	Owner   string
	Balance int
	Tags    []string `pyro:"labels"`
	Home    *callPlace
	Data    []byte
}

type callPlace struct{ City string }

func (p *callPlace) Where() string { return p.City }

type callShort struct {
	Code    int
	Missing []string
}

func (e *callShort) Error() string { return fmt.Sprintf("short of %d", e.Code) }

// init registers for all tests, whose serializers belong to the process.
func init() {
	python.RegisterClass[callAccount]("calltest.Account")
	python.RegisterClass[callPlace]("calltest.Place")
	python.RegisterError[*callShort]("calltest.Short")
}

type regBank struct{ Best callAccount }

func (*regBank) Open(a *callAccount) (callAccount, error) {
	if a.Balance < 0 {
		return callAccount{}, fmt.Errorf("open: %w", &callShort{Code: -a.Balance})
	}
	a.Balance++
	return *a, nil
}

func (*regBank) Any(v any) string { return fmt.Sprintf("%T", v) }

func (*regBank) All(accounts []callAccount, by map[string]*callAccount) map[string][]callAccount {
	return map[string][]callAccount{"all": append(accounts, *by["x"])}
}

func TestRegisteredTypesInCalls(t *testing.T) {
	t.Parallel()
	d := serve(t, DaemonOptions{})
	uri, err := d.Register("bank", &regBank{}, expose.Options{Writable: []string{"best"}, Lock: new(sync.Mutex)})
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range python.Serializers() {
		t.Run(s.Name(), func(t *testing.T) {
			t.Parallel()
			p := proxyFor(t, uri, ProxyOptions{Serializer: s.Name()})
			account := callAccount{Owner: "irmen", Balance: 5, Tags: []string{}}
			var got callAccount
			if err := p.Call(t.Context(), "open", &got, account); err != nil || got.Balance != 6 || got.Owner != "irmen" {
				t.Errorf("open: got %+v, %v", got, err)
			}
			var v any
			if err := p.Call(t.Context(), "open", &v, python.Kwargs{}, account); err == nil {
				t.Errorf("keywords before arguments: got %v", v)
			}
			if err := p.Call(t.Context(), "open", &v, account); err != nil || reflect.TypeOf(v) != reflect.TypeFor[callAccount]() {
				t.Errorf("open into any: got %#v, %v", v, err)
			}
			if err := p.Call(t.Context(), "any", &v, &account); err != nil || v != "core.callAccount" {
				t.Errorf("any: got %v, %v", v, err)
			}
			var all map[string][]*callAccount
			if err := p.Call(t.Context(), "all", &all, []callAccount{account}, map[string]callAccount{"x": account}); err != nil || len(all["all"]) != 2 {
				t.Errorf("all: got %v, %v", all, err)
			}
			account.Balance = -3
			err := p.Call(t.Context(), "open", &got, account)
			if short, ok := errors.AsType[*callShort](err); !ok || short.Code != 3 {
				t.Errorf("open: got %v, want *callShort with code 3", err)
			}
			remote, _ := errors.AsType[*python.Exception](err)
			if place := strings.Join(remote.Traceback, ""); !strings.Contains(place, "registry_calls_test.go\", line ") || !strings.Contains(place, "(*regBank).Open") {
				t.Errorf("traceback: got %q, want the place of the method", remote.Traceback)
			}
			err = p.Call(t.Context(), "open", nil, python.ClassDict{Class: "calltest.Account", Attrs: map[string]any{"home": python.ClassDict{Class: "calltest.Place", Attrs: map[string]any{"city": 5}}}})
			if err == nil || !strings.HasSuffix(err.Error(), "open() argument 1: home.city: got int 5, want string") {
				t.Errorf("attribute that does not fit: got %v", err)
			}
			if err := p.SetAttr(t.Context(), "best", callAccount{Owner: "best"}); err != nil {
				t.Error(err)
			}
			if err := p.Attr(t.Context(), "best", &got); err != nil || got.Owner != "best" {
				t.Errorf("attribute: got %+v, %v", got, err)
			}
			var number struct{ Owner int }
			if err := p.Attr(t.Context(), "best", &number); err == nil || err.Error() != `core: attribute.owner: got str "best", want int` {
				t.Errorf("attribute that does not fit: got %v", err)
			}
			var wrong map[string][]struct{ Owner int }
			const want = `core: all: result.all[0].owner: got str "irmen", want int`
			account.Balance = 1
			if err := p.Call(t.Context(), "all", &wrong, []callAccount{account}, map[string]callAccount{"x": account}); err == nil || err.Error() != want {
				t.Errorf("path: got %v, want %s", err, want)
			}
		})
	}
}
