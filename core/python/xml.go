package python

import (
	"bytes"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
)

// XML writes a value as an element of its type; containers hold elements, those of a dict in pairs
// of key and value:
//
//	<tuple><str>text</str><int>5</int><dict><str>key</str><list><none/><true/></list></dict></tuple>
//
// Python does not support this format.  It is for Go programs whose messages people or other tools
// should read.  Every type of docs/reference/values.md keeps its type, and times keep their zone and
// nanoseconds.  The parser accepts only elements, text, comments and character references.  In
// particular it rejects document types, and so entities.
type XML struct{ Options }

// xmlID is the serializer's id on the wire.  No serializer of Pyro uses that number.
const xmlID = 88

const xmlBase64 = "base64" // the value of attribute xmlEncoding
const xmlEncoding = "encoding"

func (XML) ID() uint8    { return xmlID }
func (XML) Name() string { return "xml" }

func (s XML) AppendRequest(dst []byte, r Request) ([]byte, error) {
	return xmlFormat.appendRequest(dst, r, "xml", s.Options)
}

func (s XML) AppendValue(dst []byte, v any) ([]byte, error) {
	return xmlFormat.appendValue(dst, v, "xml", s.Options)
}

func (s XML) ParseRequest(data []byte) (Request, error) {
	v, err := parseXML(data, s.Ordered)
	return requestOf("xml", v, err)
}

func (s XML) ParseValue(data []byte) (any, error) { return parseXML(data, s.Ordered) }

var xmlFormat = format{
	none: "<none/>", yes: "<true/>", no: "<false/>", ellipsis: "<ellipsis/>", sets: true,
	request: [5]string{0: "<tuple>", 4: "</tuple>"},
	parts:   xmlParts{},
}

type xmlParts struct{}

func (xmlParts) element(w *writer, name, text string) {
	w.raw("<" + name + ">" + text + "</" + name + ">")
}

func (p xmlParts) int(w *writer, n int64) { p.element(w, "int", strconv.FormatInt(n, 10)) }

func (xmlParts) bigInt(w *writer, n *big.Int) {
	w.raw("<int>")
	w.decimal(n)
	w.raw("</int>")
}

func (p xmlParts) float(w *writer, f float64) { p.element(w, "float", xmlFloat(f)) }

func (p xmlParts) complex(w *writer, c complex128) {
	p.element(w, "complex", xmlFloat(real(c))+" "+xmlFloat(imag(c)))
}

func xmlFloat(f float64) string { return strconv.FormatFloat(f, 'g', -1, 64) }

// text writes a str; as base64 if it has characters that XML cannot have.
func (xmlParts) text(w *writer, s string) {
	if isXMLText(s) {
		b := bytes.NewBuffer(append(w.buf, "<str>"...))
		xml.EscapeText(b, []byte(s)) // a buffer never fails
		w.buf = append(b.Bytes(), "</str>"...)
		return
	}
	if !validText(s) {
		w.fail(limits.ErrNotUTF8)
		return
	}
	w.raw(`<str encoding="base64">`)
	w.buf = base64.StdEncoding.AppendEncode(w.buf, []byte(s))
	w.raw("</str>")
}

// isXMLText reports whether s has only characters of XML 1.0, section 2.2.
func isXMLText(s string) bool {
	for i, r := range s {
		switch {
		case r == '\t', r == '\n', r == '\r', r >= ' ' && r < 0xfffd, r > 0xffff:
		case r == utf8.RuneError:
			if _, n := utf8.DecodeRuneInString(s[i:]); n == 1 {
				return false
			}
		default:
			return false
		}
	}
	return true
}

func (xmlParts) bytes(w *writer, b []byte) {
	w.raw("<bytes>")
	w.buf = base64.StdEncoding.AppendEncode(w.buf, b)
	w.raw("</bytes>")
}

func (p xmlParts) time(w *writer, t time.Time) {
	text := wholeMinutes(t).Format(time.RFC3339Nano)
	if y := t.Year(); y < 1 || y > 9999 {
		w.fail(fmt.Errorf("time %v is not in the years 1 to 9999", t))
	} else if _, err := time.Parse(time.RFC3339Nano, text); err != nil {
		w.fail(fmt.Errorf("time %v has a zone that cannot be expressed", t))
	}
	p.element(w, "datetime", text)
}

func (p xmlParts) date(w *writer, d Date) {
	text, err := isoDate(d)
	if err != nil {
		w.fail(err)
	}
	p.element(w, "date", text)
}

func (xmlParts) key(w *writer, k any) { w.value(k) }

func (xmlParts) open(w *writer, c container, _ int)   { w.raw("<" + containerNames[c] + ">") }
func (xmlParts) end(w *writer, c container, _, _ int) { w.raw("</" + containerNames[c] + ">") }

type xmlReader struct {
	dec   *xml.Decoder
	count int // values read so far
	items dictStack

	ordered bool // see Options
}

func parseXML(data []byte, ordered bool) (any, error) {
	r := &xmlReader{dec: xml.NewDecoder(bytes.NewReader(data)), ordered: ordered}
	v, err := r.document()
	if err != nil {
		return nil, fmt.Errorf("core: xml: offset %d: %w", r.dec.InputOffset(), err)
	}
	return v, nil
}

func (r *xmlReader) document() (any, error) {
	start, err := r.next()
	if err != nil {
		return nil, err
	}
	if start == nil {
		return nil, limits.ErrTruncated
	}
	v, err := r.value(*start, 0)
	if err != nil {
		return nil, err
	}
	for {
		token, err := r.dec.Token()
		switch {
		case errors.Is(err, io.EOF):
			return v, nil
		case err != nil:
			return nil, err
		case !isXMLBlank(token):
			return nil, limits.ErrTrailing
		}
	}
}

// next returns the next element in a container, or nil at its end.
func (r *xmlReader) next() (*xml.StartElement, error) {
	for {
		token, err := r.token()
		if err != nil {
			return nil, err
		}
		switch t := token.(type) {
		case xml.StartElement:
			return &t, nil
		case xml.EndElement:
			return nil, nil
		}
		if !isXMLBlank(token) {
			return nil, errors.New("text between elements")
		}
	}
}

// token returns the next token.  It rejects document types and processing instructions.
func (r *xmlReader) token() (xml.Token, error) {
	token, err := r.dec.Token()
	if errors.Is(err, io.EOF) {
		return nil, limits.ErrTruncated
	}
	switch token.(type) {
	case xml.Directive:
		return nil, errors.New("document types are not allowed")
	case xml.ProcInst:
		return nil, errors.New("processing instructions are not allowed")
	}
	return token, err
}

func isXMLBlank(token xml.Token) bool {
	switch t := token.(type) {
	case xml.Comment:
		return true
	case xml.CharData:
		return len(bytes.TrimLeft(t, " \t\r\n")) == 0
	}
	return false
}

// value reads the element that start opens.  depth is the number of enclosing containers.
func (r *xmlReader) value(start xml.StartElement, depth int) (any, error) {
	r.count++
	if r.count > limits.Values {
		return nil, limits.ErrTooMany
	}
	encoded := len(start.Attr) == 1 && start.Name.Local == "str" && start.Attr[0] == xml.Attr{Name: xml.Name{Local: xmlEncoding}, Value: xmlBase64}
	if start.Name.Space != "" || (len(start.Attr) > 0 && !encoded) {
		return nil, fmt.Errorf("element %.40q has attributes or a name space", start.Name.Local)
	}
	if i := slices.Index(containerNames[:], start.Name.Local); i >= 0 {
		if depth == limits.Depth {
			return nil, limits.ErrTooDeep
		}
		return r.container(container(i), depth+1)
	}
	text, err := r.text()
	if err != nil {
		return nil, err
	}
	if encoded {
		return xmlEncodedText(text)
	}
	return xmlScalar(start.Name.Local, text)
}

// text reads the rest of an element that contains no other.
func (r *xmlReader) text() (string, error) {
	var b strings.Builder
	for {
		token, err := r.token()
		if err != nil {
			return "", err
		}
		switch t := token.(type) {
		case xml.EndElement:
			return b.String(), nil
		case xml.CharData:
			b.Write(t)
		case xml.StartElement:
			return "", fmt.Errorf("element %.40q in one that has text", t.Name.Local)
		}
	}
}

func xmlEncodedText(text string) (any, error) {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		return nil, err
	}
	if !validText(string(b)) {
		return nil, limits.ErrNotUTF8
	}
	return string(b), nil
}

func xmlScalar(name, text string) (any, error) {
	switch name {
	case "str":
		return text, nil
	case "int":
		return parseInt([]byte(text))
	case "float":
		return parseFloat([]byte(text))
	case "complex":
		re, im, _ := strings.Cut(text, " ")
		x, err1 := parseFloat([]byte(re))
		y, err2 := parseFloat([]byte(im))
		return complex(x, y), errors.Join(err1, err2)
	case "bytes":
		return base64.StdEncoding.AppendDecode([]byte{}, []byte(text))
	case "datetime":
		return xmlTime(text)
	case "date":
		t, err := time.Parse(time.DateOnly, text)
		if err != nil || t.Year() < 1 {
			return nil, fmt.Errorf("%s is no date", excerpt([]byte(text)))
		}
		return Date{t.Year(), t.Month(), t.Day()}, nil
	}
	if text != "" {
		return nil, fmt.Errorf("text in element %.40q", name)
	}
	switch name {
	case "none":
		return nil, nil
	case "true", "false":
		return name == "true", nil
	case "ellipsis":
		return Ellipsis{}, nil
	}
	return nil, fmt.Errorf("unknown element %.40q", name)
}

func xmlTime(text string) (any, error) {
	t, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || t.Year() < 1 || t.Year() > 9999 {
		return nil, fmt.Errorf("%s is no time", excerpt([]byte(text)))
	}
	return t, nil
}

// container reads the elements of a container, which is at depth.
func (r *xmlReader) container(c container, depth int) (any, error) {
	if c == aDict {
		return r.dict(depth)
	}
	items := []any{}
	for {
		start, err := r.next()
		if err != nil {
			return nil, err
		}
		if start == nil {
			return newContainer(c, items)
		}
		v, err := r.value(*start, depth)
		if err != nil {
			return nil, err
		}
		items = append(items, v)
	}
}

func (r *xmlReader) dict(depth int) (any, error) {
	begin := len(r.items)
	for {
		start, err := r.next()
		if err != nil {
			return nil, err
		}
		if start == nil {
			return r.items.take(begin, r.ordered)
		}
		key, err := r.value(*start, depth)
		if err == nil {
			err = checkHashable(key)
		}
		if err != nil {
			return nil, err
		}
		if start, err = r.next(); err != nil {
			return nil, err
		}
		if start == nil {
			return nil, errors.New("key without a value")
		}
		v, err := r.value(*start, depth)
		if err != nil {
			return nil, err
		}
		r.items.push(key, v)
	}
}
