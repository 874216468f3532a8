package python

import (
	"cmp"
	"encoding"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/pyro-cluster/pyro-cluster/core/internal/limits"
	"github.com/pyro-cluster/pyro-cluster/internal/base/protocol/loggedcall"
)

// Convert stores a decoded value in out, a non-nil pointer.  An assignable value is stored as it
// is, so *any takes everything.  Otherwise it converts
//
//   - int to float kinds, and a float without a fraction to int kinds; int and float to complex
//     kinds
//   - lists, tuples and sets to slices, and to arrays of the same length
//   - dicts to maps, and to structs by the names of their fields on the wire; items without a field
//     are ignored, and so are the class of a [ClassDict] and the order of a [Dict]; but a non-empty
//     dict must match at least one field
//   - dicts to [Dict] and [Ordered], in their order if they were read for such a type
//   - bytes, and serpent's base64 dict, to slices and arrays of bytes
//   - ISO text, dates and epoch seconds to time.Time, which is in the local zone if nothing else is
//     said; ISO text to [Date]
//   - seconds to time.Duration
//   - int, float and text to big.Rat and big.Float: so Python's Decimal, which travels as text
//   - text to types with encoding.TextUnmarshaler: so Python's UUID
//   - Python's addresses and networks (module ipaddress), and its fractions, to what their text is
//     converted to
//   - a [ProxyState] and text to [URI], and all three to *core.Proxy, a new one without options
//     that the caller closes
//   - any value to an [Unmarshaler] that accepts it
//   - an exception to the type of errors that is registered for its class
//   - Python's OrderedDict to what a dict becomes
//   - None to the zero value, pointers to new values, interfaces to what has their methods
//
// A number out of range is an error, as is any other mismatch.  The error has the path to the
// value: `[2].amount: got str "x", want int`.  After an error, the contents of out are unspecified.
func Convert(out, value any) error {
	if convertBasic(out, value) {
		return nil
	}
	if err := ConvertInto(out, value); err != nil {
		return fmt.Errorf("core: %w", err)
	}
	return nil
}

// ConvertInto is [Convert] with errors that do not name the package.
func ConvertInto(out, value any) error {
	rv := reflect.ValueOf(out)
	if rv.Kind() != reflect.Pointer || rv.IsNil() {
		return fmt.Errorf("convert into %T, want a non-nil pointer", out)
	}
	return ConvertValue(rv.Elem(), value, 0)
}

// ConvertResult is like Convert, for the result of a method.  Its errors begin with the method's
// name.
func ConvertResult(out any, method string, value any) error {
	if convertBasic(out, value) {
		return nil
	}
	err := ConvertInto(out, value)
	switch {
	case err == nil:
		return nil
	case method == "__getattr__":
		return fmt.Errorf("core: %w", convertAt("attribute", err))
	}
	return fmt.Errorf("core: %s: %w", method, convertAt("result", err))
}

// convertBasic does the frequent cases without reflection.
func convertBasic(out, value any) bool {
	var ok bool
	switch out := out.(type) {
	case *any:
		ok = out != nil
		if ok {
			*out = value
		}
	case *string:
		ok = convertSame(out, value)
	case *bool:
		ok = convertSame(out, value)
	case *float64:
		ok = convertSame(out, value)
	case *int64:
		ok = convertSame(out, value)
	case *int:
		var n int64
		if n, ok = value.(int64); ok && out != nil && int64(int(n)) == n {
			*out = int(n)
			return true
		}
		ok = false
	case *[]byte:
		ok = convertSame(out, value)
	}
	return ok
}

func convertSame[T any](out *T, value any) bool {
	v, ok := value.(T)
	if !ok || out == nil {
		return false
	}
	*out = v
	return true
}

// convertError is an error with the path to the value that it is about.
type convertError struct {
	path string
	err  error
}

func (e *convertError) Error() string {
	if e.path == "" {
		return e.err.Error()
	}
	return strings.TrimPrefix(e.path, ".") + ": " + e.err.Error()
}

func (e *convertError) Unwrap() error { return e.err }

// convertAt puts step in front of the path of err.
func convertAt(step string, err error) error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*convertError](err); ok {
		e.path = step + e.path
		return e
	}
	return &convertError{step, err}
}

var (
	timeType      = reflect.TypeFor[time.Time]()
	dateType      = reflect.TypeFor[Date]()
	durationType  = reflect.TypeFor[time.Duration]()
	uriType       = reflect.TypeFor[URI]()
	bigIntType    = reflect.TypeFor[big.Int]()
	bigRatType    = reflect.TypeFor[big.Rat]()
	bigFloatType  = reflect.TypeFor[big.Float]()
	classDictType = reflect.TypeFor[ClassDict]()

	unmarshalerType     = reflect.TypeFor[Unmarshaler]()
	textMarshalerType   = reflect.TypeFor[encoding.TextMarshaler]()
	textUnmarshalerType = reflect.TypeFor[encoding.TextUnmarshaler]()
)

// ConvertValue is [Convert] into a reflect.Value. depth is how deeply dst is nested; 0 at the top.
func ConvertValue(dst reflect.Value, value any, depth int) error {
	if depth > 2*limits.Depth { // pointers count as well
		return limits.ErrTooDeep
	}
	if value == nil {
		dst.SetZero()
		return nil
	}
	src := reflect.ValueOf(value)
	if src.Type().AssignableTo(dst.Type()) {
		dst.Set(src)
		return nil
	}
	switch {
	case src.Kind() == reflect.Pointer && src.IsNil():
		dst.SetZero()
		return nil
	case dst.Kind() == reflect.Pointer && dst.Type().Implements(unmarshalerType):
		made := reflect.New(dst.Type().Elem())
		if err := made.Interface().(Unmarshaler).UnmarshalPython(value); err != nil {
			return err
		}
		dst.Set(made)
		return nil
	case dst.Kind() == reflect.Pointer:
		return convertPointer(dst, value, depth)
	case convertOwn(dst, src):
		return nil
	}
	value, err := convertible(value)
	if err != nil || value == nil {
		dst.SetZero()
		return err
	}
	return convertValue(dst, value, depth)
}

func convertPointer(dst reflect.Value, value any, depth int) error {
	p := reflect.New(dst.Type().Elem())
	if err := ConvertValue(p.Elem(), value, depth+1); err != nil {
		return err
	}
	dst.Set(p)
	return nil
}

// convertOwn handles values of registered types.  It removes a pointer, or adds one if dst's
// interface needs it, and unwraps the registered error that an exception stands for.
func convertOwn(dst, src reflect.Value) bool {
	if e, ok := src.Interface().(*Exception); ok && e.cause != nil {
		cause := reflect.ValueOf(e.cause)
		if cause.Type().AssignableTo(dst.Type()) {
			dst.Set(cause)
			return true
		}
		if cause.Kind() == reflect.Pointer && !cause.IsNil() && cause.Type().Elem() == dst.Type() {
			dst.Set(cause.Elem())
			return true
		}
		return false
	}
	switch {
	case src.Kind() == reflect.Pointer && src.Type().Elem() == dst.Type():
		dst.Set(src.Elem())
		return true
	case dst.Kind() == reflect.Interface && reflect.PointerTo(src.Type()).Implements(dst.Type()):
		p := reflect.New(src.Type())
		p.Elem().Set(src)
		dst.Set(p)
		return true
	}
	return false
}

// convertValue converts a value of the wire by the type or kind of dst.
func convertValue(dst reflect.Value, value any, depth int) error {
	if reflect.PointerTo(dst.Type()).Implements(unmarshalerType) {
		return Mismatch(dst, value) // an Unmarshaler is made only for a pointer
	}
	switch dst.Type() {
	case timeType:
		return convertTime(dst, value)
	case dateType:
		return convertDate(dst, value)
	case durationType:
		return convertDuration(dst, value)
	case uriType:
		return convertURI(dst, value)
	case bigIntType:
		return convertBigInt(dst, value)
	case bigRatType, bigFloatType:
		return convertBigNumber(dst, value)
	case orderedType:
		dst.Set(reflect.ValueOf(Ordered{value}))
		return nil
	case dictType:
		return convertDict(dst, value)
	}
	switch v := value.(type) {
	case string:
		if dst.CanAddr() && reflect.PointerTo(dst.Type()).Implements(textUnmarshalerType) {
			return convertText(dst, v)
		}
	case ProxyState:
		if src := reflect.ValueOf(v); src.CanConvert(dst.Type()) { // the deprecated core.ProxyState
			dst.Set(src.Convert(dst.Type()))
			return nil
		}
	case ClassDict:
		if dst.Type() == classDictType { // convertible made v from a value of a registered type
			dst.Set(reflect.ValueOf(v))
			return nil
		}
		if done, err := convertClass(dst, v, depth); done {
			return err
		}
		if done, err := convertTextual(dst, v, depth); done {
			return err
		}
	}
	switch dst.Kind() {
	case reflect.Slice, reflect.Array:
		return convertList(dst, value, depth)
	case reflect.Map:
		return convertMap(dst, value, depth)
	case reflect.Struct:
		return convertStruct(dst, value, depth)
	}
	return convertScalar(dst, value)
}

// convertible reduces value to one of the types that decoders produce.  Other types come from the
// program itself, as default values do, or are registered.
func convertible(value any) (any, error) {
	switch v := value.(type) {
	case ClassDict:
		return orderedDict(v), nil
	case bool, int64, *big.Int, float64, complex128, string, []byte, []any, Tuple, Set, FrozenSet, map[string]any, Dict,
		Date, time.Time, Ellipsis, URI, ProxyState, *Exception:
		return value, nil
	}
	if c, ok, err := objectOf(value); ok {
		return c, err
	}
	return reduce(value)
}

// orderedDict converts serpent's representation of an OrderedDict to a Dict.  It returns other
// objects unchanged.
func orderedDict(c ClassDict) any {
	items, ok := Sequence(c.Attrs["items"])
	if !ok || c.Class != "collections.OrderedDict" || len(c.Attrs) != 1 {
		return c
	}
	d := make(Dict, len(items))
	for i, item := range items {
		pair, ok := Sequence(item)
		if !ok || len(pair) != 2 {
			return c
		}
		d[i] = Pair{pair[0], pair[1]}
	}
	return d
}

// Mismatch returns the error for a value that does not fit into dst.
//
// Bytes in place of a number get a hint: Python's marshal writes anything that has a buffer as
// bytes, so numpy.float64(1.5) arrives as its eight raw bytes, without an error at the sender.
func Mismatch(dst reflect.Value, value any) error {
	if _, isBytes := value.([]byte); isBytes && (dst.CanInt() || dst.CanUint() || dst.CanFloat()) {
		return fmt.Errorf("got %s, want %s (marshal sends numbers of numpy as bytes: send x.item())", Describe(value), dst.Type())
	}
	return fmt.Errorf("got %s, want %s", Describe(value), dst.Type())
}

// Describe returns a value's Python type for error texts, followed by its abbreviated value or its
// length where that is useful.
func Describe(value any) string {
	switch v := value.(type) {
	case string:
		return "str " + abbreviated(v)
	case bool, int64, float64, complex128:
		return fmt.Sprintf("%s %v", TypeName(v), v)
	case []byte:
		return fmt.Sprintf("bytes of %d", len(v))
	case Date:
		return fmt.Sprintf("date %04d-%02d-%02d", v.Year, v.Month, v.Day)
	}
	if items, ok := Sequence(value); ok {
		return fmt.Sprintf("%s of %d", TypeName(value), len(items))
	}
	return TypeName(value)
}

// abbreviated quotes the beginning of a text.
func abbreviated(s string) string {
	const limit = 40
	head := s[:min(len(s), utf8.UTFMax*(limit+1))]
	if utf8.RuneCountInString(head) <= limit {
		return strconv.Quote(s)
	}
	return strconv.Quote(string([]rune(head)[:limit])) + "..."
}

func convertScalar(dst reflect.Value, value any) error {
	switch dst.Kind() {
	case reflect.Bool:
		if b, ok := value.(bool); ok {
			dst.SetBool(b)
			return nil
		}
	case reflect.String:
		if s, ok := value.(string); ok {
			dst.SetString(s)
			return nil
		}
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64, reflect.Uintptr:
		return convertInt(dst, value)
	case reflect.Float32, reflect.Float64:
		return convertFloat(dst, value)
	case reflect.Complex64, reflect.Complex128:
		if c, ok := value.(complex128); ok {
			return convertComplex(dst, c)
		}
		if f, ok := floatOf(value); ok {
			return convertComplex(dst, complex(f, 0))
		}
	}
	return Mismatch(dst, value)
}

func convertInt(dst reflect.Value, value any) error {
	if n, ok := value.(int64); ok && dst.CanInt() && !dst.OverflowInt(n) {
		dst.SetInt(n)
		return nil
	}
	n, ok := integerOf(value)
	if !ok {
		return Mismatch(dst, value)
	}
	switch {
	case dst.CanInt() && n.IsInt64() && !dst.OverflowInt(n.Int64()):
		dst.SetInt(n.Int64())
	case dst.CanUint() && n.IsUint64() && !dst.OverflowUint(n.Uint64()):
		dst.SetUint(n.Uint64())
	default:
		return fmt.Errorf("got int %s, which does not fit into %s", shortInt(n), dst.Type())
	}
	return nil
}

// shortInt is n in decimal, or its size if that is long.
func shortInt(n *big.Int) string {
	if n.BitLen() > 128 {
		return fmt.Sprintf("of %d bits", n.BitLen())
	}
	return n.String()
}

// integerOf converts an int, or a float without a fraction, to a big.Int.
func integerOf(value any) (*big.Int, bool) {
	switch v := value.(type) {
	case int64:
		return big.NewInt(v), true
	case *big.Int:
		return v, v != nil
	case float64:
		if v != math.Trunc(v) || math.IsInf(v, 0) {
			return nil, false
		}
		n, _ := big.NewFloat(v).Int(nil)
		return n, true
	}
	return nil, false
}

// floatOf converts an int or a float to a float64.  An int that is too large becomes an infinity.
func floatOf(value any) (float64, bool) {
	switch v := value.(type) {
	case float64:
		return v, true
	case int64:
		return float64(v), true
	case *big.Int:
		f, _ := new(big.Float).SetInt(v).Float64()
		return f, true
	}
	return 0, false
}

func convertFloat(dst reflect.Value, value any) error {
	f, ok := floatOf(value)
	if !ok {
		return Mismatch(dst, value)
	}
	_, exact := value.(float64)
	if (dst.OverflowFloat(f) && !math.IsInf(f, 0)) || (math.IsInf(f, 0) && !exact) {
		return fmt.Errorf("got %s, which is too large for %s", Describe(value), dst.Type())
	}
	dst.SetFloat(f)
	return nil
}

func convertComplex(dst reflect.Value, c complex128) error {
	if dst.OverflowComplex(c) {
		return fmt.Errorf("got %s, which does not fit into %s", Describe(c), dst.Type())
	}
	dst.SetComplex(c)
	return nil
}

func convertBigInt(dst reflect.Value, value any) error {
	n, ok := integerOf(value)
	if !ok {
		return Mismatch(dst, value)
	}
	dst.Addr().Interface().(*big.Int).Set(n)
	return nil
}

// convertBigNumber reads a number, also from text, into a big.Rat or big.Float.
func convertBigNumber(dst reflect.Value, value any) error {
	if c, ok := value.(ClassDict); ok {
		if text, ok, err := textOfClass(c); ok || err != nil {
			return cmp.Or(err, convertBigNumber(dst, text))
		}
	}
	if text, ok := value.(string); ok {
		return convertText(dst, text)
	}
	f, isFloat := value.(float64)
	n, isInt := integerOf(value)
	switch x := dst.Addr().Interface().(type) {
	case *big.Rat:
		if isInt {
			x.SetInt(n)
			return nil
		}
		if isFloat && x.SetFloat64(f) != nil {
			return nil
		}
	case *big.Float:
		if isInt {
			x.SetInt(n)
			return nil
		}
		if isFloat && !math.IsNaN(f) {
			x.SetFloat64(f)
			return nil
		}
	}
	return Mismatch(dst, value)
}

// convertText decodes text into dst with UnmarshalText.
func convertText(dst reflect.Value, text string) error {
	u, ok := dst.Addr().Interface().(encoding.TextUnmarshaler)
	if !ok {
		return Mismatch(dst, text)
	}
	if err := u.UnmarshalText([]byte(text)); err != nil {
		return fmt.Errorf("got str %s, want %s: %w", abbreviated(text), dst.Type(), err)
	}
	return nil
}

// convertDuration converts a number of seconds, which is how Python sends a timedelta.
func convertDuration(dst reflect.Value, value any) error {
	f, ok := floatOf(value)
	if !ok {
		return Mismatch(dst, value)
	}
	nanos := math.Round(f * 1e9)
	if !(nanos >= math.MinInt64 && nanos < math.MaxInt64) {
		return fmt.Errorf("got %s seconds, which do not fit into %s", Describe(value), dst.Type())
	}
	dst.SetInt(int64(nanos))
	return nil
}

func convertList(dst reflect.Value, value any, depth int) error {
	if dst.Type().Elem().Kind() == reflect.Uint8 {
		if b, ok := bytesOf(value); ok {
			return convertBytes(dst, b)
		}
	}
	items, ok := Sequence(value)
	if !ok {
		return Mismatch(dst, value)
	}
	if dst.Kind() == reflect.Slice {
		dst.Set(reflect.MakeSlice(dst.Type(), len(items), len(items)))
	} else if len(items) != dst.Len() {
		return Mismatch(dst, value)
	}
	for i, v := range items {
		if err := ConvertValue(dst.Index(i), v, depth+1); err != nil {
			return convertAt("["+strconv.Itoa(i)+"]", err)
		}
	}
	return nil
}

func convertBytes(dst reflect.Value, b []byte) error {
	if dst.Kind() == reflect.Slice {
		dst.SetBytes(b)
		return nil
	}
	if len(b) != dst.Len() {
		return Mismatch(dst, b)
	}
	copy(dst.Bytes(), b)
	return nil
}

// bytesOf returns bytes, also from the dict that serpent makes of them.
func bytesOf(value any) ([]byte, bool) {
	switch v := value.(type) {
	case []byte:
		return v, true
	case Dict:
		if m, ok := TextItems(v); ok && len(v) == 2 {
			return bytesOf(m)
		}
	case map[string]any:
		text, ok := v["data"].(string)
		if !ok || v["encoding"] != "base64" || len(v) != 2 {
			return nil, false
		}
		b, err := base64.StdEncoding.DecodeString(text)
		return b, err == nil
	}
	return nil, false
}

func convertMap(dst reflect.Value, value any, depth int) error {
	m := reflect.MakeMap(dst.Type())
	_, hasOrder := value.(Dict)
	keysMayMerge := !hasOrder && dst.Type().Key() != reflect.TypeFor[string]()
	var converted []convertedItem
	err := eachItem(value, func(key, v any) error {
		k := reflect.New(dst.Type().Key()).Elem()
		e := reflect.New(dst.Type().Elem()).Elem()
		if err := ConvertValue(k, key, depth+1); err != nil {
			return convertAt("key "+keyText(key), err)
		}
		if !k.Comparable() {
			return convertAt("key "+keyText(key), Mismatch(k, key))
		}
		if err := ConvertValue(e, v, depth+1); err != nil {
			return convertAt(keyPath(key), err)
		}
		m.SetMapIndex(k, e)
		if keysMayMerge {
			converted = append(converted, convertedItem{key.(string), k, e})
		}
		return nil
	})
	if errors.Is(err, errNoDict) {
		return Mismatch(dst, value)
	}
	if err != nil {
		return err
	}
	if m.Len() < len(converted) { // Two texts have become one key.  The greater one wins, so that all replicas agree.
		slices.SortFunc(converted, func(a, b convertedItem) int { return strings.Compare(a.name, b.name) })
		for _, item := range converted {
			m.SetMapIndex(item.key, item.element)
		}
	}
	dst.Set(m)
	return nil
}

// convertedItem is an item of a dict whose keys are text.
type convertedItem struct {
	name         string
	key, element reflect.Value
}

// convertDict stores a map, or an object's attributes, as a Dict sorted by key.
func convertDict(dst reflect.Value, value any) error {
	var d Dict
	switch v := value.(type) {
	case map[string]any:
		d = sortedItems(v)
	case ClassDict:
		d = sortedItems(v.Attrs)
	default:
		return Mismatch(dst, value)
	}
	dst.Set(reflect.ValueOf(d))
	return nil
}

// convertStruct stores each item of a dict in the struct field with the same name.
func convertStruct(dst reflect.Value, value any, depth int) error {
	if err := checkTagsOfValue(dst.Type(), loggedcall.MayBeRunning); err != nil {
		return err
	}
	var items map[string]any
	switch v := value.(type) {
	case map[string]any:
		items = v
	case ClassDict:
		items = v.Attrs
		if len(items) == 0 && len(Fields(dst.Type())) > 0 {
			return errNoField(dst.Type(), value, []string{"no attributes"})
		}
	case Dict:
		items = make(map[string]any, len(v))
		for _, p := range v {
			if name, ok := p.Key.(string); ok {
				items[name] = p.Value
			}
		}
		if len(items) == 0 && len(v) > 0 {
			return errNoField(dst.Type(), value, []string{keyText(v[0].Key)})
		}
	default:
		return Mismatch(dst, value)
	}
	if len(items) > 0 && !slices.ContainsFunc(Fields(dst.Type()), func(f Field) bool { _, ok := items[f.Name]; return ok }) {
		return errNoField(dst.Type(), value, appendSortedKeys(nil, items))
	}
	return convertItems(dst, items, depth)
}

// errNoField is the error for a dict or an object none of whose keys is a field of struct type t.
func errNoField(t reflect.Type, value any, keys []string) error {
	const shown = 8
	var fields []string
	for _, f := range Fields(t) {
		fields = append(fields, f.Name)
	}
	list := func(names []string) string {
		if len(names) > shown {
			names = append(slices.Clone(names[:shown]), "...")
		}
		return strings.Join(names, ", ")
	}
	if fields == nil {
		return fmt.Errorf("got %s with %s, want %s, which is made of no dict", TypeName(value), list(keys), t)
	}
	return fmt.Errorf("got %s with %s, want %s, whose fields are %s", TypeName(value), list(keys), t, list(fields))
}

// convertItems stores items in the matching fields of the struct dst, and ignores the rest.
func convertItems(dst reflect.Value, items map[string]any, depth int) error {
	dst.SetZero()
	for _, f := range Fields(dst.Type()) { // field order makes the first error deterministic
		v, ok := items[f.Name]
		if !ok {
			continue
		}
		field, err := fieldForWriting(dst, f.Index)
		if err == nil {
			err = ConvertValue(field, v, depth+1)
		}
		if err != nil {
			return convertAt("."+f.Name, err)
		}
	}
	return nil
}

// fieldForWriting returns a nested field, and allocates any nil embedded pointers on its path.
func fieldForWriting(v reflect.Value, index []int) (reflect.Value, error) {
	for i, n := range index {
		if i > 0 && v.Kind() == reflect.Pointer {
			if v.IsNil() {
				if !v.CanSet() {
					return v, fmt.Errorf("embedded %s is not exported", v.Type())
				}
				v.Set(reflect.New(v.Type().Elem()))
			}
			v = v.Elem()
		}
		v = v.Field(n)
	}
	return v, nil
}

var errNoDict = errors.New("no dict")

// eachItem calls f for the items of a dict.  It returns the first error, or for a map that of the smallest key.
func eachItem(value any, f func(key, v any) error) error {
	var m map[string]any
	switch v := value.(type) {
	case map[string]any:
		m = v
	case ClassDict:
		m = v.Attrs
	case Dict:
		for _, p := range v {
			if err := f(p.Key, p.Value); err != nil {
				return err
			}
		}
		return nil
	default:
		return errNoDict
	}
	return eachNamed(m, func(name string, v any) error { return f(name, v) })
}

// eachNamed calls f for the items of a map in any order, and returns the error of the smallest key that fails.
// Replicas compare their errors, so those must not depend on the order of a map.
func eachNamed(m map[string]any, f func(name string, v any) error) (failure error) {
	var failed string
	for name, v := range m {
		if failure != nil && name > failed {
			continue
		}
		if err := f(name, v); err != nil {
			failed, failure = name, err
		}
	}
	return failure
}

// keyPath formats a key for the path in an error: .name, or [key] if it is not a plain name.
func keyPath(key any) string {
	if s, ok := key.(string); ok && s != "" && !strings.ContainsAny(s, " .[]:") {
		return "." + s
	}
	return "[" + keyText(key) + "]"
}

func keyText(key any) string {
	if s, ok := key.(string); ok {
		return fmt.Sprintf("%.40q", s)
	}
	return fmt.Sprintf("%.40s", fmt.Sprint(key))
}

// Layouts of datetime.isoformat, with and without a zone; fractions of a second are read with each.
var isoLayouts = [...]string{"2006-01-02T15:04:05Z07:00", "2006-01-02T15:04:05", "2006-01-02 15:04:05Z07:00", "2006-01-02 15:04:05",
	"2006-01-02T15:04Z07:00", "2006-01-02T15:04", time.DateOnly}

func convertTime(dst reflect.Value, value any) error {
	switch v := value.(type) {
	case string:
		for _, layout := range isoLayouts {
			if t, err := time.ParseInLocation(layout, v, time.Local); err == nil {
				dst.Set(reflect.ValueOf(t))
				return nil
			}
		}
		return fmt.Errorf("got str %s, want a time in ISO 8601", abbreviated(v))
	case Date:
		if err := checkDate(v); err != nil {
			return err
		}
		dst.Set(reflect.ValueOf(time.Date(v.Year, v.Month, v.Day, 0, 0, 0, 0, time.Local)))
		return nil
	case int64, float64:
		seconds, _ := floatOf(v)
		t, err := epochTime(seconds)
		dst.Set(reflect.ValueOf(t))
		return err
	}
	return Mismatch(dst, value)
}

func convertDate(dst reflect.Value, value any) error {
	switch v := value.(type) {
	case string:
		t, err := time.Parse(time.DateOnly, v)
		if err != nil {
			return fmt.Errorf("got str %s, want a date in ISO 8601", abbreviated(v))
		}
		dst.Set(reflect.ValueOf(Date{t.Year(), t.Month(), t.Day()}))
		return nil
	case time.Time:
		dst.Set(reflect.ValueOf(Date{v.Year(), v.Month(), v.Day()}))
		return nil
	}
	return Mismatch(dst, value)
}

func convertURI(dst reflect.Value, value any) error {
	switch v := value.(type) {
	case string:
		u, err := ParseURI(v)
		dst.Set(reflect.ValueOf(u))
		return err
	case ProxyState:
		dst.Set(reflect.ValueOf(v.URI))
		return nil
	}
	return Mismatch(dst, value)
}
