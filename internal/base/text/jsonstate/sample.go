package jsonstate

import (
	"reflect"
	"slices"
)

// FillSample gives the fields of a zero object values that are not zero, and its maps and slices one element each.
// It leaves out what holds no state, and the unexported fields of other packages, which may be handles.
func FillSample(object any) {
	v := reflect.ValueOf(object).Elem()
	sampler{home: v.Type().PkgPath()}.fill(v)
}

// FieldPointer returns a pointer to a field of the struct that object points to, even if that field is unexported.  It
// returns nil if an embedded pointer on the way is nil.
func FieldPointer(object any, index []int) any {
	v := reflect.ValueOf(object).Elem()
	if _, err := v.FieldByIndexErr(index); err != nil {
		return nil
	}
	return fieldOf(v, index).Addr().Interface()
}

type sampler struct {
	home  string         // the package of the object
	outer []reflect.Type // the types that contain the value
}

func (s sampler) fill(v reflect.Value) {
	t := v.Type()
	if slices.Contains(s.outer, t) || (value{t, true}).marshalsItself() {
		return
	}
	s.outer = append(s.outer, t)
	switch t.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("1")
	case reflect.Pointer:
		target := reflect.New(t.Elem())
		if s.fill(target.Elem()); !target.Elem().IsZero() {
			v.Set(target)
		}
	case reflect.Slice:
		v.Set(reflect.MakeSlice(t, 1, 1))
		s.fill(v.Index(0))
	case reflect.Array:
		if v.Len() > 0 {
			s.fill(v.Index(0))
		}
	case reflect.Map:
		element := reflect.New(t.Elem()).Elem()
		s.fill(element)
		v.Set(reflect.MakeMap(t))
		v.SetMapIndex(reflect.Zero(t.Key()), element)
	case reflect.Struct:
		for f := range t.Fields() {
			if !isSkipped(f) && (f.IsExported() || f.PkgPath == s.home) {
				s.fill(fieldOf(v, f.Index))
			}
		}
	default:
		if v.CanInt() || v.CanUint() || v.CanFloat() {
			v.Set(reflect.ValueOf(1).Convert(t))
		}
	}
}
