package gateway

import (
	"maps"
	"math/big"
	"slices"
	"strconv"
	"strings"
)

// signature is a parsed method signature, as this project's servers publish it: "(name: str, /, n:
// int = 1, *rest: float) -> str" (see expose.Details).  Types are Python's.
type signature struct {
	params []param
	rest   *param // takes further positional arguments
	named  bool   // the method takes keyword arguments of any name
	result string // empty: not known
}

type param struct {
	name, hint string
	optional   bool
}

// parseSignature returns nil for a text that is no signature.
func parseSignature(text string) *signature {
	text = strings.TrimSpace(text)
	end := closing(text)
	if !strings.HasPrefix(text, "(") || end < 0 {
		return nil
	}
	s := new(signature)
	if _, result, ok := strings.Cut(text[end+1:], "->"); ok {
		s.result = strings.TrimSpace(result)
	}
	for _, part := range splitTop(text[1:end], ',') {
		declared, _, optional := cutTop(part, '=')
		name, hint, _ := strings.Cut(declared, ":")
		p := param{strings.TrimSpace(name), strings.TrimSpace(hint), optional}
		switch {
		case p.name == "", p.name == "/", p.name == "*":
		case strings.HasPrefix(p.name, "**"):
			s.named = true
		case strings.HasPrefix(p.name, "*"):
			p.name = p.name[1:]
			s.rest = &p
		default:
			s.params = append(s.params, p)
		}
	}
	return s
}

// closing returns the index of the bracket that closes the first one, or -1.
func closing(text string) int {
	found := -1
	scanTop(text, func(i, depth int) bool {
		if depth == 0 && text[i] == ')' {
			found = i
			return false
		}
		return true
	})
	return found
}

// scanTop calls f for each byte outside quotes, until f returns false.  depth is the bracket depth
// after that byte.
func scanTop(text string, f func(i, depth int) bool) {
	depth, quote := 0, byte(0)
	for i := 0; i < len(text); i++ {
		c := text[i]
		switch {
		case quote != 0:
			if c == '\\' {
				i++
			} else if c == quote {
				quote = 0
			}
			continue
		case c == '"' || c == '\'':
			quote = c
			continue
		case strings.IndexByte("([{", c) >= 0:
			depth++
		case strings.IndexByte(")]}", c) >= 0:
			depth--
		}
		if !f(i, depth) {
			return
		}
	}
}

// cutTop cuts a text at the first sep outside of brackets and quotes.
func cutTop(text string, sep byte) (before, after string, found bool) {
	before = text
	scanTop(text, func(i, depth int) bool {
		if depth == 0 && text[i] == sep {
			before, after, found = text[:i], text[i+1:], true
		}
		return !found
	})
	return before, after, found
}

// splitTop splits a text at each sep outside of brackets and quotes, and trims the parts.
func splitTop(text string, sep byte) (parts []string) {
	for more := true; more; {
		var part string
		part, text, more = cutTop(text, sep)
		part = strings.TrimSpace(part)
		if part != "" {
			parts = append(parts, part)
		}
	}
	return parts
}

// bind converts text arguments and adds them after the positional args.  The signature supplies
// their types, and the positions of positional-only parameters.  Without a signature they become
// keyword arguments of type str, as in Pyro5's gateway.
func (s *signature) bind(args []any, texts map[string][]string) (_ []any, named map[string]any) {
	named = make(map[string]any, len(texts))
	if s == nil {
		for name, given := range texts {
			named[name] = oneOrList(given)
		}
		return args, named
	}
	rest := maps.Clone(texts)
	inOrder := true // all parameters so far were given
	for i, p := range s.params {
		given, ok := rest[p.name]
		delete(rest, p.name)
		switch {
		case i < len(args) && ok: // a duplicate, which the server will reject
			named[p.name] = convert(given, p.hint)
		case i < len(args):
		case !ok:
			inOrder = false
		case inOrder:
			args = append(args, convert(given, p.hint))
		default:
			named[p.name] = convert(given, p.hint)
		}
	}
	if s.rest != nil && inOrder {
		for _, text := range rest[s.rest.name] {
			args = append(args, convert([]string{text}, s.rest.hint))
		}
		delete(rest, s.rest.name)
	}
	for name, given := range rest {
		named[name] = oneOrList(given)
	}
	return args, named
}

// oneOrList returns a single value as a string and a repeated parameter as a list, as Pyro5's
// gateway does.
func oneOrList(texts []string) any {
	if len(texts) == 1 {
		return texts[0]
	}
	list := make([]any, len(texts))
	for i, text := range texts {
		list[i] = text
	}
	return list
}

// convert converts an argument to the type that a hint names.  Text that does not parse stays text,
// so that the server reports the error.
func convert(texts []string, hint string) any {
	name, items := splitHint(hint)
	if isList := slices.Contains([]string{"list", "tuple", "set", "frozenset"}, name); isList && !isJSON(texts) {
		item := ""
		if len(items) > 0 {
			item = items[0]
		}
		list := make([]any, len(texts))
		for i, text := range texts {
			list[i] = convert([]string{text}, item)
		}
		return list
	}
	if len(texts) != 1 {
		return oneOrList(texts)
	}
	text := texts[0]
	switch name {
	case "int":
		if n, ok := new(big.Int).SetString(text, 10); ok {
			return n
		}
	case "float":
		if f, err := strconv.ParseFloat(text, 64); err == nil {
			return f
		}
	case "bool":
		switch strings.ToLower(text) {
		case "true", "1", "yes", "on":
			return true
		case "false", "0", "no", "off":
			return false
		}
	case "", "Any", "str":
	default: // a dict, a list in JSON, or a class
		if value, err := fromJSON([]byte(text)); err == nil && isJSON(texts) {
			return value
		}
	}
	return text
}

// isJSON reports whether an argument is a list or an object in JSON.
func isJSON(texts []string) bool {
	return len(texts) == 1 && (strings.HasPrefix(texts[0], "[") || strings.HasPrefix(texts[0], "{"))
}

// splitHint returns the name of a type, without its module, and the types in its brackets.  For a
// union such as "int | None", it uses the first type.
func splitHint(hint string) (name string, items []string) {
	first, _, _ := cutTop(hint, '|')
	name, inner, _ := strings.Cut(strings.TrimSpace(first), "[")
	if inner != "" {
		items = splitTop(strings.TrimSuffix(inner, "]"), ',')
	}
	return name[strings.LastIndexByte(name, '.')+1:], items
}

// parseSignatures parses the signatures by method name, and omits invalid ones.
func parseSignatures(texts map[string]string) map[string]*signature {
	all := make(map[string]*signature, len(texts))
	for method, text := range texts {
		if s := parseSignature(text); s != nil {
			all[method] = s
		}
	}
	return all
}
