package exports

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/versions"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/parse"
	"github.com/pyro-cluster/pyro-cluster/internal/base/text/textfile"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/env"
	"github.com/pyro-cluster/pyro-cluster/internal/cli/pyrodb"
	"github.com/pyro-cluster/pyro-cluster/naming"
)

// exportVersion is the newest format of a line that this program reads.
const exportVersion = 1

// maxImportBytes bounds the input, which is checked as a whole in memory.  It fits about two million names.
const maxImportBytes = 256 << 20

func importTooLarge(path, hint string) error {
	return env.Fail(env.ExitFailed, fmt.Errorf("%s has more than %d MiB, the limit for an import", path, maxImportBytes>>20), hint)
}

// readImport reads a file in either format; "-" is standard input.
func readImport(in io.Reader, path string) ([]exportRow, error) {
	if path == "-" {
		path = "standard input"
	} else {
		// Looking at the first bytes of a pipe would consume them.
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && pyrodb.Is(path) {
			if info.Size() > maxImportBytes {
				return nil, importTooLarge(path, `start its name server, and import what "pyro-cluster ns export" prints for it`)
			}
			return readStock(path)
		}
		f, err := os.Open(path)
		if err != nil {
			return nil, env.FileError(err)
		}
		defer f.Close()
		in = f
	}
	content, err := textfile.ReadAtMost(in, maxImportBytes)
	if errors.Is(err, textfile.ErrTooLarge) {
		return nil, importTooLarge(path, "split it between two lines, and import each part")
	}
	if err != nil {
		return nil, err
	}
	rows, err := parseRows(content)
	switch {
	case errors.Is(err, versions.ErrNewer):
		return nil, fmt.Errorf("%s: %w", path, err)
	case err != nil:
		return nil, env.Fail(env.ExitFailed, fmt.Errorf("%s: %v", path, err), `give what "pyro-cluster ns export" printed`)
	}
	return rows, nil
}

// parseRows reads a sequence of JSON objects, each of which may span lines.
func parseRows(content []byte) ([]exportRow, error) {
	text, err := textfile.Decode(content)
	if err != nil {
		return nil, err
	}
	var rows []exportRow
	for values := json.NewDecoder(bytes.NewReader(text)); ; {
		rest := bytes.TrimLeft(text[values.InputOffset():], " \t\n")
		var raw json.RawMessage
		err := values.Decode(&raw)
		if err == io.EOF {
			return rows, nil
		}
		var r exportRow
		if err == nil {
			r, err = parseRow(raw)
		}
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", 1+bytes.Count(text[:len(text)-len(rest)], []byte("\n")), err)
		}
		rows = append(rows, r)
	}
}

func parseRow(raw json.RawMessage) (r exportRow, err error) {
	if err := versions.CheckJSON(raw, exportVersion); err != nil {
		return r, err
	}
	var members []json.RawMessage
	err = decodeObject(raw, map[string]any{
		"version": new(uint64), "name": &r.Name, "uri": &r.URI, "tags": &r.Tags, "lease": &r.Lease, "members": &members,
	})
	switch {
	case err != nil:
		return r, err
	case r.Name == "", r.URI != "" && members != nil, r.URI == "" && len(members) == 0 && len(r.Tags) == 0:
		return r, errors.New("want a name with a URI, or a group with members")
	case r.URI != "" && r.Lease == "":
		_, err = env.ParseURI(r.URI)
		return r, err
	}
	for i, raw := range members {
		var m exportMember
		err := decodeObject(raw, map[string]any{
			"member": &m.Member, "uri": &m.URI, "zone": &m.Zone, "weight": &m.Weight, "primary": &m.Primary, "lease": &m.Lease,
		})
		if err == nil && m.Lease == "" {
			_, err = env.ParseURI(m.URI)
		}
		if err != nil {
			return r, fmt.Errorf("member %d: %w", i+1, err)
		}
		r.Members = append(r.Members, m)
	}
	return r, nil
}

// decodeObject stores the values of a well-formed JSON object in the variables of their keys, which
// may be in any case.  A key that is unknown or repeated is an error.
func decodeObject(raw json.RawMessage, fields map[string]any) error {
	d := json.NewDecoder(bytes.NewReader(raw))
	if first, _ := d.Token(); first != json.Delim('{') {
		return errors.New("want a JSON object")
	}
	var seen []string
	for d.More() {
		token, err := d.Token()
		if err != nil {
			return err
		}
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return err
		}
		key := strings.ToLower(fmt.Sprint(token))
		switch {
		case fields[key] == nil:
			return fmt.Errorf("unknown key %q (the keys are %s)", token, strings.Join(slices.Sorted(maps.Keys(fields)), ", "))
		case slices.Contains(seen, key):
			return fmt.Errorf("%s is there twice", key)
		}
		seen = append(seen, key)
		if err := decodeValue(value, fields[key]); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		}
	}
	return nil
}

// decodeValue also accepts a number or a boolean in quotes, and a string for a list of one.
func decodeValue(raw json.RawMessage, out any) (err error) {
	if json.Unmarshal(raw, out) == nil {
		return nil
	}
	var text string
	if json.Unmarshal(raw, &text) != nil {
		text = string(raw)
	}
	switch out := out.(type) {
	case *bool:
		*out, err = parse.Bool(text)
		return err
	case *int:
		n, err := parse.Int(text)
		*out = int(n)
		return err
	case *[]string:
		if raw[0] != '"' || text == "" || strings.Contains(text, ",") {
			return errors.New(`want a list of strings, such as ["a", "b"]`)
		}
		*out = []string{text}
		return nil
	case *string:
		return errors.New("want a string in double quotes")
	}
	return errors.New("want a list")
}

func readStock(path string) ([]exportRow, error) {
	names, err := pyrodb.Read(path)
	if err != nil {
		return nil, err
	}
	var rows []exportRow
	for _, n := range names {
		if n.Name != naming.ObjectID { // skip the old name server's own entry
			rows = append(rows, exportRow{Name: n.Name, URI: n.URI, Tags: n.Tags})
		}
	}
	return rows, nil
}
