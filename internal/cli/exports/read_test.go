package exports

import (
	"reflect"
	"strings"
	"testing"
)

func readText(text string) ([]exportRow, error) {
	return readImport(strings.NewReader(text), "-")
}

const cleanImport = `{"name":"bank","uri":"PYRO:b@h:1","tags":["east"]}
{"name":"shop","members":[{"member":"a","uri":"PYRO:s@h:2","weight":2,"primary":true}]}
`

func TestImportAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	want, err := readText(cleanImport)
	if err != nil || len(want) != 2 || want[0].Tags[0] != "east" || want[1].Members[0].Weight != 2 || !want[1].Members[0].Primary {
		t.Fatalf("got %+v, %v", want, err)
	}
	for _, text := range []string{
		"\ufeff" + strings.ReplaceAll(cleanImport, "\n", "\r\r"),
		"\xff\xfe" + strings.Join(strings.Split(cleanImport, ""), "\x00") + "\x00",
		strings.ReplaceAll(cleanImport, ",", ",\n  "),
		strings.NewReplacer(`["east"]`, `"east"`, `:2,`, `:"2",`, "true", `"yes"`).Replace(cleanImport),
	} {
		if got, err := readText(text); !reflect.DeepEqual(got, want) || err != nil {
			t.Errorf("%q: got %+v, %v", text, got, err)
		}
	}
}

func TestBadImportNamesLineAndKey(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]string{
		`{"name":"a","url":"PYRO:a@h:1"}`:                            `unknown key "url"`,
		`{"name":"a","uri":"PYRO:a@h:1","metadata":["x"]}`:           `unknown key "metadata"`,
		`{"name":"a","uri":"PYRO:a@h:1","URI":"PYRO:b@h:1"}`:         "uri is there twice",
		`{"name":"a","members":[{"uri":"PYRO:a@h:1","wieght":2}]}`:   `unknown key "wieght"`,
		`{"name":"a","members":[{"uri":"PYRO:a@h:1","weight":2.7}]}`: "weight: want a whole number",
		`{"name":"a","members":[{"uri":"h:1"}]}`:                     "uri",
		`{"name":"a"}`:                                               "want a name with a URI",
		`{"name":7,"uri":"PYRO:a@h:1"}`:                              "name: want a string",
		`[{"name":"a","uri":"PYRO:a@h:1"}]`:                          "want a JSON object",
		`{"name":"a",}`:                                              "invalid character",
		`{"version":2,"names":[]}`:                                   "newer version",
		"{\"name\":\"b\xfcro\",\"uri\":\"PYRO:a@h:1\"}":              "not UTF-8",
	} {
		_, err := readText(cleanImport + "\n" + line)
		if err == nil || !strings.Contains(err.Error(), "line 4: ") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want line 4 and %q", line, err, want)
		}
	}
}
