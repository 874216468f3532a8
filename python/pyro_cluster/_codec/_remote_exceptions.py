"""Remote exceptions that Pyro5 cannot rebuild, such as the application's own.

The server adds keys to Pyro's dict for an exception, which other clients ignore: ``classes`` has the module and the
qualified name of its class and of each base, ``slots`` its fields outside ``__dict__``, ``message`` what it prints,
and ``server`` the address of a member that is behind the nodes.

Of a library's exception, only the class, the message and the traceback leave the server. It gets the attribute
``_pyroLibrary``, which stays with it when another server passes it on, and for which the gateway sends only its class.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import os
import re
import sys
from collections.abc import Callable
from pathlib import Path, PurePath
from typing import Any

import serpent
from Pyro5 import errors, serializers

from .._errors import RemoteError
from .._libraries import Libraries
from .._signatures import signature_of
from .._state._storing._graph import slots
from . import _packed, _serpent, _values
from ._exception_inputs import args_without_input, holds_input, with_readable_decode_errors
from ._foreign import exceptions_in, has_foreign_objects, has_models, hides_parameters
from ._hints import Hint
from ._values import Serializer

_Select = Callable[[dict[str, Any]], dict[str, Any]]  # chooses among the attributes of an exception

_MESSAGE = "_pyroMessage"
_LIBRARY = "_pyroLibrary"
_TRACEBACK = "_pyroTraceback"
_STAYS = object()  # stands for a part of an exception that stays at the server

# The frames of this package that lead to the application's method. They stay if no frame of the application follows.
_OWN_FILE = r'  File "[^"\n]*[/\\]pyro_cluster[/\\]_'
_DISPATCH_FRAMES = re.compile(
    rf"(?<=\(most recent call last\):\n)(?:{_OWN_FILE}.*\n(?:    .*\n)*)+(?!{_OWN_FILE})(?=  File )"
)


class RemoteTraceback(Exception):
    """The ``__cause__`` of a remote exception. It makes the server's frames a part of the client's traceback."""

    __module__ = "pyro_cluster"  # Tracebacks show this module name.

    def __reduce__(self) -> tuple[Any, ...]:
        return Exception, self.args  # the package does not export this class, so a pickle could not name it


def dump(
    serializer: Serializer, error: BaseException, libraries: Libraries, server: str | None = None, typed: bool = False
) -> bytes:
    """Serialize an exception without the attributes that cannot be sent, such as a handle of a C library.

    Raise if one of its arguments cannot be sent.
    """
    with contextlib.suppress(Exception):
        return _encode(serializer, _describe(error, libraries), server, typed)
    select = functools.partial(_sendable, serializer, typed=typed)
    return _encode(serializer, _describe(error, libraries, select), server, typed)


def describe_for_batch(serializer: Serializer, error: BaseException, libraries: Libraries) -> dict[str, Any]:
    """Return Pyro's own dict for an exception, since only stock clients send batches."""
    data: dict[str, Any] = serializers.SerializerBase.class_to_dict(error)
    if data.get("__exception__"):
        data |= _own_parts(error, data, libraries, functools.partial(_sendable, serializer))
    return dict(with_readable_decode_errors(data, serializer.serializer_id))


def _is_of_library(error: BaseException, libraries: Libraries) -> bool:
    """Pyro's errors belong to the protocol, and clients act on their attributes."""
    return type(error).__module__ != "Pyro5.errors" and libraries.define(type(error))


def _has_private_parts(error: BaseException, libraries: Libraries) -> bool:
    return holds_input(error) or _is_of_library(error, libraries)


def _own_parts(error: BaseException, data: dict[str, Any], libraries: Libraries, select: _Select) -> dict[str, Any]:
    """Return the arguments and attributes that may leave the server."""
    all_args, all_attributes = data.get("args", ()), data.get("attributes", {})
    if _is_of_library(error, libraries):
        if all_attributes is vars(error):  # Otherwise a converter of the application has chosen what is sent.
            all_args = _arguments_in_message(error)
            all_attributes = {name: value for name, value in all_attributes.items() if name == _TRACEBACK}
        all_attributes = {**all_attributes, _LIBRARY: True}
    elif holds_input(error):
        all_args = args_without_input(error)
    attributes = {}
    for name, value in all_attributes.items():
        if (sent := _for_caller(value, libraries)) is not _STAYS:
            attributes[name] = sent
    if hides_parameters(error):
        attributes.pop("params", None)
    args: list[object] = []
    if isinstance(error, ExceptionGroup):
        args = [error.message, [_describe(each, libraries, select) for each in error.exceptions]]
    else:
        for value in all_args:
            sent = _for_caller(value, libraries)
            args.append(_text_for(value, error) if sent is _STAYS else sent)
    return {"args": tuple(args), "attributes": select(attributes)}


def _arguments_in_message(error: BaseException) -> tuple[object, ...]:
    """Return the arguments if the message shows them all, as it does an error number, and otherwise the message."""
    message = (_printed(error) or "").encode(errors="replace").decode()
    are_shown = all(type(each) in (str, int, float) and str(each) in message for each in error.args)
    if are_shown and error.args:
        return error.args
    return (message,) if message else ()


def _with_described_exceptions(value: object, libraries: Libraries) -> object:
    """Describe the exceptions with private parts in lists, tuples and dicts. A serializer would write them whole."""
    if isinstance(value, BaseException) and not isinstance(value, ExceptionGroup):
        return _describe(value, libraries) if _has_private_parts(value, libraries) else value
    if isinstance(value, dict):
        return {key: _with_described_exceptions(item, libraries) for key, item in value.items()}
    if isinstance(value, list | tuple):
        items = [_with_described_exceptions(item, libraries) for item in value]
        return items if isinstance(value, list) else tuple(items)
    return value


def _for_caller(value: object, libraries: Libraries) -> object:
    """Return an exception's argument or attribute as the caller gets it, or _STAYS if it must not be sent."""

    def has_private_exception(value: object) -> bool:
        return any(_has_private_parts(each, libraries) for each in exceptions_in(value))

    if has_private_exception(value):
        with contextlib.suppress(RecursionError):
            value = _with_described_exceptions(value, libraries)
        if has_private_exception(value):  # It is inside a record, another exception or a cycle.
            return _STAYS
    if has_foreign_objects(value):
        return _STAYS
    if not has_models(value):
        return value
    # A serializer would write the internals of a model, and with them the fields that it excludes.
    # Exceptions end up in logs and in answers to browsers, so what the model masks for JSON is masked for all callers.
    with contextlib.suppress(Exception):  # the serializers of a model raise all kinds
        return Hint(Any, "exception", for_http=True).dump(value, _values.SERPENT)
    return _STAYS


def _text_for(argument: object, error: BaseException) -> str:
    """Return the text that is sent in place of a foreign argument.

    This is the argument's own text only if that is the exception's message. Any other text may contain credentials, so
    the name of the class replaces it.
    """
    message = _printed(error)
    is_the_message = message is not None and len(error.args) == 1 and message == _printed(argument)
    return message if message is not None and is_the_message else f"<{type(argument).__name__}>"


def _sendable(serializer: Serializer, attributes: dict[str, Any], typed: bool = False) -> dict[str, Any]:
    """Return those attributes of an exception that the serializer accepts."""
    kept = {}
    for name, value in attributes.items():
        with contextlib.suppress(Exception):  # serializers raise all kinds
            _encode(serializer, {"attributes": {name: value}}, None, typed)
            kept[name] = value
    return kept


def _encode(serializer: Serializer, described: object, server: str | None, typed: bool) -> bytes:
    if typed and isinstance(described, dict):
        with contextlib.suppress(Exception):
            return _encode(serializer, dict(described), server, typed=False)
        # This converts values that the serializer has refused, such as UUIDs as keys.
        described = Hint.of(Any, "exception").dump(described, serializer.serializer_id)
    described = with_readable_decode_errors(described, serializer.serializer_id)
    if server and isinstance(described, dict):
        described["server"] = server
    if isinstance(described, dict) and "slots" in described:
        with contextlib.suppress(Exception):  # If the serializer refuses a slot, send the exception without slots.
            return _values.dump(serializer, described)
        del described["slots"]
    return _values.dump(serializer, described)


def _describe(error: BaseException, libraries: Libraries, select: _Select = dict) -> object:
    if isinstance(error, tuple(getattr(serpent, "_special_classes_registry", ()))):
        return error  # the application has its own encoding for it
    data = serializers.SerializerBase.class_to_dict(error)
    if not data.get("__exception__"):
        return error
    cls = type(error)
    data |= _own_parts(error, data, libraries, select)
    is_known_everywhere = cls.__module__ in ("builtins", "Pyro5.errors")
    if not is_known_everywhere:
        bases = [base for base in cls.__mro__ if issubclass(base, Exception) and base is not Exception]
        data["classes"] = [[_importable(base.__module__), base.__qualname__] for base in bases]
    # A wrapped exception arrives as a dict, so the client could not rebuild the message from it.
    wraps_another = len(error.args) == 1 and isinstance(error.args[0], BaseException)
    if (wraps_another or not is_known_everywhere) and (message := _printed(error)) is not None:
        data["message"] = message.encode(errors="replace").decode()
    has_slots = "classes" in data or getattr(error, "filename", None) is not None
    if has_slots and not _is_of_library(error, libraries):
        fields = {name: getattr(error, name) for name in _slots(cls) if hasattr(error, name)}
        fields = {name: os.fspath(value) if isinstance(value, PurePath) else value for name, value in fields.items()}
        if fields:
            data["slots"] = {name: value for name, value in fields.items() if _packed.is_plain([value])}
    return data


def _printed(error: object) -> str | None:
    with contextlib.suppress(Exception):  # its __str__ may need an attribute that it lacks
        return str(error)
    return None


def _slots(cls: type) -> list[str]:
    return slots(cls) + (["errno", "strerror", "filename", "filename2"] if issubclass(cls, OSError) else [])


def _importable(module: str) -> str:
    """Return the name under which other programs import a module of this one."""
    if module not in ("__main__", "__mp_main__"):
        return module
    main = sys.modules.get(module)
    if spec := getattr(main, "__spec__", None):
        return str(spec.name)
    return Path(getattr(main, "__file__", None) or module).stem


def load(serializer: Serializer, payload: bytes) -> BaseException:
    """Return the exception in a payload, or raise SerializeError."""
    error = data = None
    with contextlib.suppress(Exception):  # Pyro5 calls constructors, which raise all kinds
        error = _values.loads(serializer, payload)
    if error is None or b"server" in payload or b"slots" in payload or b"message" in payload:
        with contextlib.suppress(Exception):
            data = _values.parse(serializer.serializer_id, payload)
            if error is None:
                error = _rebuild(data)
            elif "message" in data and "classes" not in data:
                error = _fill(error, data)
            else:
                error = _with_slots(error, data)
    if not isinstance(error, BaseException):
        raise errors.SerializeError(f"the remote exception cannot be read: {payload[:200]!r}")
    if isinstance(data, dict) and data.get("__exception__") and "server" in data:
        with_remote_traceback(error, data["server"])
    return error


def with_remote_traceback(error: BaseException, server: object) -> BaseException:
    lines = vars(error).get(_TRACEBACK)
    if lines and isinstance(lines, list | tuple) and error.__cause__ is None:
        text = _DISPATCH_FRAMES.sub("", "".join(map(str, lines)))
        cause = RemoteTraceback(f"on the server {server}\n{text.rstrip()}")
        BaseException.__setattr__(error, "__cause__", cause)  # it may be a frozen dataclass
    return error


def _rebuild(data: dict[str, Any]) -> Exception:
    """Rebuild an exception from an already imported class. Nothing is imported, and no custom ``__init__`` runs."""
    name, args = str(data["__class__"]), tuple(data["args"])
    own, *bases = [_imported(*each) for each in data.get("classes", ())] or [None]
    module, _, short_name = name.rpartition(".")
    cls = _imported(module, short_name) if own is None else own
    if any(each and issubclass(each, ExceptionGroup) for each in (cls, *bases)):
        args = (args[0], [_rebuild(each) for each in args[1]])
    error = None
    if cls is not None:
        with contextlib.suppress(TypeError):  # The constructor may take other arguments than those in ``args``.
            error = cls(*_serpent.restore_bytes(args)) if cls.__module__ == "builtins" else _bare(cls, args)
    if error is None:
        return _fill(_stand_in([base for base in bases if base], name, args), data, prefix=f"{name}: ")
    return _fill(error, data)


def _bare(cls: Any, args: tuple[Any, ...]) -> Exception:
    error: Exception = cls.__new__(cls, *args)
    BaseException.__setattr__(error, "args", args)
    return error


def _fill(error: Exception, data: dict[str, Any], prefix: str = "") -> Exception:
    """Give an exception its attributes. If it would not print the server's message, return one that does."""
    vars(error).update(data["attributes"])
    _with_slots(error, data)
    if "message" not in data or (_printed(error) == prefix + data["message"] and _is_usable(error)):
        return error
    with contextlib.suppress(Exception):  # a class may allow no subclass, or none of the same name
        printing = _printing(type(error), error.args)
        vars(printing).update(vars(error), **{_MESSAGE: prefix + data["message"]})
        return _with_slots(printing, data)
    return error


def _is_usable(error: Exception) -> bool:
    """Report whether an exception's ``__notes__`` and repr can be read, and whether it can be pickled.

    The traceback module reads the notes. urllib's HTTPError forwards that lookup to a file, which a rebuilt error
    lacks. JSONDecodeError is pickled by attributes that stay at the server, and other classes by such arguments.
    """
    with contextlib.suppress(Exception):
        getattr(error, "__notes__", None)
        repr(error)
        reduced: Any = error.__reduce__()
        constructor, args, *_ = reduced
        if _LIBRARY in vars(error) and inspect.isfunction(getattr(constructor, "__init__", None)):
            signature_of(constructor).bind(*args)
        return True
    return False


def _with_slots[E: BaseException](error: E, data: dict[str, Any]) -> E:
    for name, value in data.get("slots", {}).items():
        if name in _slots(type(error)) and getattr(error, name, ...) is not value:
            BaseException.__setattr__(error, name, _serpent.restore_bytes(value))
    return error


def _printing(cls: type, args: tuple[Any, ...]) -> Exception:
    return _bare(_printing_subclass(cls), args)


@functools.lru_cache(maxsize=256)
def _printing_subclass(cls: Any) -> type[Exception]:
    """Return a subclass of the same name that prints a stored message, since the class itself cannot."""

    def text(error: Exception) -> str:
        return str(vars(error)[_MESSAGE])

    def representation(error: Exception) -> str:
        return f"{cls.__name__}({text(error)!r})"

    def missing_attribute(error: Exception, name: str) -> object:
        with contextlib.suppress(Exception):
            return cls.__getattr__(error, name)
        raise AttributeError(f"the remote {cls.__name__} has arrived without the attribute {name!r}")

    def reduce(error: Exception) -> object:
        is_stand_in = len(cls.__bases__) == 2 and cls.__bases__[0] is RemoteError  # it has no name to be pickled by
        return cls.__reduce__(error) if is_stand_in else (_printing, (cls, error.args), vars(error))

    names = {"__module__": cls.__module__, "__qualname__": cls.__qualname__}
    methods = {"__str__": text, "__repr__": representation, "__getattr__": missing_attribute, "__reduce__": reduce}
    subclass: type[Exception] = type(cls)(cls.__name__, (cls,), {**names, **methods})
    return subclass


def _imported(module: str, qualified_name: str) -> type[Exception] | None:
    found: object = sys.modules.get(module)
    if found is None and module == _importable("__main__"):
        found = sys.modules.get("__main__")
    for part in qualified_name.split("."):
        found = getattr(found, "__dict__", {}).get(part)
    return found if isinstance(found, type) and issubclass(found, Exception) else None


def _stand_in(bases: list[Any], name: str, args: tuple[Any, ...]) -> Exception:
    """Return a RemoteError that is also an instance of the nearest base class that allows it."""
    for base in bases:
        with contextlib.suppress(TypeError):
            error: Exception = base.__new__(_remote_subclass(base), *args)
            BaseException.__setattr__(error, "args", (name, *args))
            return error
    return RemoteError(name, *args)


@functools.lru_cache(maxsize=256)
def _remote_subclass(base: Any) -> type[Exception]:
    def reduce(error: Exception) -> object:
        return _stand_in, ([base], error.args[0], error.args[1:]), vars(error)

    return type("RemoteError", (RemoteError, base), {"__module__": RemoteError.__module__, "__reduce__": reduce})
