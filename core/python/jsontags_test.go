package python

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"sync"
	"testing"
)

type taggedOrder struct {
	UserID    int    `json:"user_id"`
	ItemIDs   []int  `json:"item_ids,omitempty"`
	CardToken string `json:"-"`
}

type taggedText struct {
	Value string `json:"v"`
}

func (x taggedText) MarshalText() ([]byte, error) { return []byte(x.Value), nil }

func TestJSONTagsAreRefused(t *testing.T) {
	t.Parallel()
	type Card struct{ Number, Owner string }
	type card Card
	const orderAdvice = `add pyro:"item_i_ds" to ItemIDs to keep its present name, or pyro:"item_ids" to rename it; ` +
		`add pyro:"card_token" to CardToken to go on sending it, or pyro:"-" to hide it`
	for name, tt := range map[string]struct {
		value any
		want  string
	}{
		"renamed and hidden": {taggedOrder{}, orderAdvice},
		"nested":             {map[string][]*taggedOrder{"a": {{}}}, orderAdvice},
		"promoted fields":    {struct{ *taggedOrder }{}, orderAdvice},
		"hidden embedded struct": {struct {
			Card `json:"-"`
		}{}, `add pyro:"" to Card to go on sending it, or pyro:"-" to hide it`},
		"named embedded struct": {struct {
			Card `json:"card"`
		}{}, `add pyro:"" to Card to keep its present name, or pyro:"card" to rename it`},
		"unexported embedded struct": {struct {
			card `json:"card"`
		}{}, `add pyro:"" to card, which cannot have its JSON name`},
		"pyro tags": {struct {
			Card `json:"card" pyro:""`
			A    int `json:"x" pyro:"a"`
			B    int `json:"-" pyro:"-"`
		}{}, ""},
		"tags that agree": {&struct {
			sync.Mutex `json:"-"`
			MaxSize    int `json:"max_size"`
			MinSize    int `json:",omitempty"`
		}{}, ""},
		"marshals itself": {taggedText{}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			typ := reflect.TypeOf(tt.value)
			_, written := Msgpack{}.AppendValue(nil, tt.value)
			errs := map[string]error{"write": written, "CheckSent": CheckSent(typ)}
			if tt.want != "" {
				errs["read"] = Convert(reflect.New(typ).Interface(), map[string]any{"a": []any{map[string]any{}}})
				errs["CheckReceived"] = CheckReceived(typ)
			}
			for step, err := range errs {
				if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), "ignores: "+tt.want+". ")) {
					t.Errorf("%s: got %v, want %q", step, err, tt.want)
				}
			}
		})
	}
}

func TestFirstAdviceReadsStoredValues(t *testing.T) {
	t.Parallel()
	type order struct {
		ItemIDs   []int  `json:"item_ids" pyro:"item_i_ds"`
		CardToken string `json:"-" pyro:"card_token"`
	}
	var got order
	err := Convert(&got, map[string]any{"item_i_ds": []any{int64(1)}, "card_token": "t"})
	if want := (order{[]int{1}, "t"}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v, want %+v", got, err, want)
	}
}

type taggedError struct {
	Query string `json:"-"`
}

func (taggedError) Error() string { return "failed" }

func TestJSONTagsAreRefusedByTheRegistry(t *testing.T) {
	t.Parallel()
	for name, register := range map[string]func(){
		"class": func() { RegisterClass[taggedOrder]("shop.TaggedOrder") },
		"error": func() { RegisterError[taggedError]("shop.TaggedError") },
	} {
		t.Run(name, func(t *testing.T) {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, `pyro:"-"`) {
					t.Errorf("got the panic %s, want the advice", got)
				}
			}()
			register()
		})
	}
}

// Only a built program knows its modules.
func TestJSONTagsOfAnotherModule(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	const renamed = "type Renamed struct { A int `json:\"x\"`; In []struct { B int `json:\"y\"` } }\n"
	dir := t.TempDir()
	for name, text := range map[string]string{
		"go.work":    fmt.Sprintf("go 1.27.0\nuse .\nuse %q\n", root),
		"go.mod":     "module example.com/shop\ngo 1.27.0\nrequire example.com/shop/lib v0.0.0\nreplace example.com/shop/lib => ./lib\n",
		"own/own.go": "package own\n" + renamed,
		"lib/go.mod": "module example.com/shop/lib\ngo 1.27.0\n",
		"lib/lib.go": "package lib\n" + renamed + "type Hidden struct { A int `json:\"-\"` }\n",
		"main.go": `package main
import ("fmt"; "example.com/shop/lib"; "example.com/shop/own"; "github.com/pyro-cluster/pyro-cluster/core/python")
func main() {
	var r lib.Renamed
	python.Convert(&r, map[string]any{"in": []any{map[string]any{"b": int64(2)}}})
	for _, v := range []any{r, struct{ lib.Renamed }{r}, lib.Hidden{}, own.Renamed{}} {
		text, err := python.JSON{}.AppendValue(nil, v)
		fmt.Println(string(text), err)
	}
}`,
	} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}

	want := regexp.MustCompile(`^(\{"a": ?0, ?"in": ?\[\{"b": ?2\}\]\} <nil>\n){2}.*lib.Hidden.*a struct of your own.*\n.*own.Renamed has json tags.*\n$`)
	for _, target := range []string{".", "main.go"} {
		var log strings.Builder
		run := exec.CommandContext(t.Context(), "go", "run", target)
		run.Dir, run.Stderr = dir, &log
		run.Env = append(os.Environ(), "GOWORK="+filepath.Join(dir, "go.work"))
		got, err := run.Output()
		if err != nil || !want.Match(got) || !strings.Contains(log.String(), "type=lib.Renamed") {
			t.Errorf("go run %s: got %s, %v, with the log %s", target, got, err, &log)
		}
	}
}

// generatedUser is like what protoc generates.
type generatedUser struct {
	Name string `json:"userName,omitempty"`
}

func (*generatedUser) ProtoReflect() {}

func TestJSONTagsOfProtobufMessages(t *testing.T) {
	t.Parallel()
	if _, err := (Msgpack{}).AppendValue(nil, &generatedUser{}); err != nil {
		t.Errorf("a message: got %v, want no error", err)
	}
	type wrapper struct {
		*generatedUser
		Age int `json:"years"`
	}
	if _, err := (Msgpack{}).AppendValue(nil, wrapper{}); err == nil || !strings.Contains(err.Error(), "Age") {
		t.Errorf("a struct that embeds a message: got %v, want a refusal", err)
	}
}
