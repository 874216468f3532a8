package core

// This file keeps the released names that have moved to other packages.

import (
	"context"
	"iter"

	"github.com/pyro-cluster/pyro-cluster/core/certs"
	"github.com/pyro-cluster/pyro-cluster/core/expose"
	"github.com/pyro-cluster/pyro-cluster/core/internal/iterator"
	"github.com/pyro-cluster/pyro-cluster/core/python"
)

// Deprecated: Use [expose.Attribute].
type Attribute = expose.Attribute

// Deprecated: Use [expose.Contract].
type Contract = expose.Contract

// Deprecated: Use [expose.Decoder].
type Decoder = expose.Decoder

// Deprecated: Use [expose.Encoder].
type Encoder = expose.Encoder

// Deprecated: Use [expose.Factory].
type Factory = expose.Factory

// Deprecated: Use [expose.InstanceMode].
type InstanceMode = expose.InstanceMode

// Deprecated: Use [expose.Method].
type Method = expose.Method

// Deprecated: Use [expose.Options].
type ObjectOptions = expose.Options

// Deprecated: Use [expose.Param].
type Param = expose.Param

// Deprecated: Use [expose.Servant].
type Servant = expose.Servant

const (
	// Deprecated: Use [expose.Plain].
	ContractPlain = expose.Plain
	// Deprecated: Use [expose.Idempotent].
	ContractIdempotent = expose.Idempotent
	// Deprecated: Use [expose.ReadOnly].
	ContractReadOnly = expose.ReadOnly
	// Deprecated: Use [expose.InstanceSession].
	InstanceSession = expose.InstanceSession
	// Deprecated: Use [expose.InstanceSingle].
	InstanceSingle = expose.InstanceSingle
	// Deprecated: Use [expose.InstancePerCall].
	InstancePerCall = expose.InstancePerCall
)

// Deprecated: Use [python.BytesAppender].
type BytesAppender = python.BytesAppender

// Deprecated: Use [python.ClassDict].
type ClassDict = python.ClassDict

// Deprecated: Use [python.Date].
type Date = python.Date

// Deprecated: Use [python.Dict].
type Dict = python.Dict

// Deprecated: Use [python.Ellipsis].
type Ellipsis = python.Ellipsis

// Deprecated: Use [python.ExceptionClass].
type ExceptionClass = python.ExceptionClass

// Deprecated: Use [python.FrozenSet].
type FrozenSet = python.FrozenSet

// Deprecated: Use [python.Kwargs].
type Kwargs = python.Kwargs

// Deprecated: Use [python.Pair].
type Pair = python.Pair

// Deprecated: Use [python.Reference].
type Reference = python.Reference

// Deprecated: Use [python.Exception].
type RemoteError = python.Exception

// Deprecated: Use [python.Request].
type Request = python.Request

// Deprecated: Use [python.Serializer].
type Serializer = python.Serializer

// Deprecated: Use [python.Set].
type Set = python.Set

// Deprecated: Use [python.Tuple].
type Tuple = python.Tuple

// Deprecated: Use [python.URI].
type URI = python.URI

const (
	// Deprecated: Use [python.DefaultPort].
	DefaultPort = python.DefaultPort
	// Deprecated: Use [python.PyroError].
	PyroError = python.PyroError
	// Deprecated: Use [python.CommunicationError].
	CommunicationError = python.CommunicationError
	// Deprecated: Use [python.ConnectionClosedError].
	ConnectionClosedError = python.ConnectionClosedError
	// Deprecated: Use [python.TimeoutError].
	TimeoutError = python.TimeoutError
	// Deprecated: Use [python.ProtocolError].
	ProtocolError = python.ProtocolError
	// Deprecated: Use [python.MessageTooLargeError].
	MessageTooLargeError = python.MessageTooLargeError
	// Deprecated: Use [python.SerializeError].
	SerializeError = python.SerializeError
	// Deprecated: Use [python.NamingError].
	NamingError = python.NamingError
	// Deprecated: Use [python.DaemonError].
	DaemonError = python.DaemonError
	// Deprecated: Use [python.SecurityError].
	SecurityError = python.SecurityError
	// Deprecated: Use [python.AttributeError].
	AttributeError = python.AttributeError
	// Deprecated: Use [python.IndexError].
	IndexError = python.IndexError
	// Deprecated: Use [python.KeyError].
	KeyError = python.KeyError
	// Deprecated: Use [python.RuntimeError].
	RuntimeError = python.RuntimeError
	// Deprecated: Use [python.TypeError].
	TypeError = python.TypeError
	// Deprecated: Use [python.ValueError].
	ValueError = python.ValueError
	// Deprecated: Use [python.StopIteration].
	StopIteration = python.StopIteration
)

// Deprecated: Use [python.Convert].
func Convert(out, value any) error {
	return python.Convert(out, value)
}

// Deprecated: Use [python.ParseReference].
func ParseReference(s string) (python.Reference, error) {
	return python.ParseReference(s)
}

// Deprecated: Use [python.ParseURI].
func ParseURI(s string) (python.URI, error) {
	return python.ParseURI(s)
}

// Deprecated: Use [python.RegisterClass].
func RegisterClass[T any](class string) {
	python.RegisterClass[T](class)
}

// Deprecated: Use [python.RegisterClassFuncs].
func RegisterClassFuncs[T any](class string, encode func(T) (map[string]any, error), decode func(map[string]any) (T, error)) {
	python.RegisterClassFuncs(class, encode, decode)
}

// Deprecated: Use [python.RegisterError].
func RegisterError[E error](class python.ExceptionClass) {
	python.RegisterError[E](class)
}

// Deprecated: Use [python.RegisterErrorValue].
func RegisterErrorValue(class python.ExceptionClass, err error) {
	python.RegisterErrorValue(class, err)
}

// Deprecated: Use [python.SerializerByID].
func SerializerByID(id uint8) (python.Serializer, bool) {
	return python.SerializerByID(id)
}

// Deprecated: Use [python.SerializerByName].
func SerializerByName(name string) (python.Serializer, bool) {
	return python.SerializerByName(name)
}

// ProxyState is a proxy that was received as a value.  It is a distinct type, not an alias, because
// package python cannot have a method that returns a [Proxy].  Parameters, results and fields of
// this type accept proxies, but a proxy that is stored in an interface is a [python.ProxyState].
//
// Deprecated: Use [python.ProxyState].
type ProxyState python.ProxyState

// Proxy returns a proxy that calls the object.
//
// Deprecated: Use [NewProxyFrom].
func (s ProxyState) Proxy(opts ProxyOptions) *Proxy {
	return NewProxyFrom(python.ProxyState(s), opts)
}

// MarshalPython implements [python.Marshaler].
func (s ProxyState) MarshalPython() (any, error) { return python.ProxyState(s), nil }

// Deprecated: Use [certs.Options].
type TLSFileOptions = certs.Options

// Deprecated: Use [certs.Files].
type TLSFiles = certs.Files

// Deprecated: Use [certs.Open].
func NewTLSFiles(opts certs.Options) (*certs.Files, error) {
	return certs.Open(opts)
}

// Deprecated: Use Len of package core/container.
func Len(ctx context.Context, o Caller) (int, error) {
	var n int
	err := o.Call(ctx, "__len__", &n)
	return n, err
}

// Deprecated: Use Item of package core/container.
func Item(ctx context.Context, o Caller, key, out any) error {
	return o.Call(ctx, "__getitem__", out, key)
}

// Deprecated: Use SetItem of package core/container.
func SetItem(ctx context.Context, o Caller, key, value any) error {
	return o.Call(ctx, "__setitem__", nil, key, value)
}

// Deprecated: Use DeleteItem of package core/container.
func DeleteItem(ctx context.Context, o Caller, key any) error {
	return o.Call(ctx, "__delitem__", nil, key)
}

// Deprecated: Use Contains of package core/container.
func Contains(ctx context.Context, o Caller, value any) (bool, error) {
	var has bool
	err := o.Call(ctx, "__contains__", &has, value)
	return has, err
}

// Deprecated: Use Items of package core/container.
func Items(ctx context.Context, o Caller) iter.Seq2[any, error] {
	return iterator.Items(ctx, o, func(err error) error { return &LocalError{Executed: true, Err: err} })
}
