"""Chooses the encoding of each call and reply between two ends that have this package.

Packed messages stand in for serpent, and keep its id in the header. Their first byte tells them apart, since it cannot
begin UTF-8. So any one message can fall back to serpent, and nodes of every release relay and cache packed replies.

A server announces them in the handshake. The members of a replicated object are behind the nodes, and can change at any
time. There the client marks a serpent call, and packs its calls once a packed reply has come. The arguments then travel
in an annotation, and the payload has the method, for the nodes, and a placeholder. A member that does not know the
annotation fails to load the placeholder, before anything has run, and the client makes the call anew in serpent.
"""

from __future__ import annotations

import functools
import json
from collections.abc import Mapping
from typing import Any

from Pyro5 import errors

from . import _annotations, _msgpack, _packed, _serpent, _values
from ._large import SPLIT_FROM, Pieces
from ._notes import Notes, take_annotations
from ._packed import Kinds, Packed
from ._pyro_classes import with_data_classes
from ._subclasses import writer_for
from ._typing import Typing
from ._values import JSON, MARSHAL, MSGPACK, SERPENT, UNREADABLE_RESULT, Serializer

_CALL, _RESULT = b"\x94", b"\x91"  # msgpack's arrays of four and of one
# These marks are serpent comments. If they were annotations, a stock proxy in a member that runs stock Pyro would
# forward them with its own calls.
_WANTS_PACKED, _IN_ANNOTATION = b"\n#pack?", b"\n#pack!"
_PLACEHOLDER = "the arguments are in the annotation PCPK"
# The size limit of a packed call through a node. The call may have to be repeated in serpent, for a member that runs
# stock Pyro. That needs up to six times as many bytes, which a node must still accept.
_MAX_RELAYED = 64 << 10
_TEXT_FORMS = b"NaN", b"Infinity", b"base64"  # A request without these has no float and no bytes as text.
_NONE: Mapping[str, bytes] = {}


class NotUnpacked(Exception):
    """The call did not run, because the member cannot read packed arguments."""

    def __init__(self, error: BaseException) -> None:
        self.error = error


class ClientCodec:
    """The client's end of a connection. ``direct``: the server has the package. ``relayed``: it is a node."""

    def __init__(self, serializer: Serializer, direct: bool = False, relayed: bool = False) -> None:
        self._serializer, self._id = serializer, serializer.serializer_id
        self._direct, self._relayed = direct, relayed
        self.member_packs = False
        """Whether a packed reply has come through the node, so that calls are packed too."""
        self.packs_directly: bool = direct and not relayed and self._id == SERPENT
        self.kind = direct, relayed
        """Connections of the same kind can be sent the same payload."""

    def dump_call(
        self,
        target: str,
        method: str,
        args: tuple[Any, ...],
        kwargs: Mapping[str, Any],
        may_repeat: bool = False,
        typed: bool = False,
        kinds: Kinds | None = None,
        is_strict: bool = False,
    ) -> tuple[bytes | Pieces, Mapping[str, bytes]]:
        """Return the payload and its annotations.

        ``may_repeat`` says that the caller handles NotUnpacked, and ``typed`` that hints have dumped the arguments.
        ``kinds`` are the types within the arguments, if they are known. ``is_strict`` means ``@pc.typed``.
        """
        try:
            payload, annotations = self._dump_call(target, method, args, kwargs, may_repeat, typed, kinds)
        except (TypeError, ValueError, errors.SerializeError) as error:
            if len(error.args) == 1 and (name := self._unsendable_argument(args, kwargs)):
                error.args = (f"{method}() argument {name} cannot be sent: {error}",)
            raise
        if self._id in (JSON, MARSHAL) and (self._direct or self._relayed) and not is_strict:
            return payload, {_annotations.UTC_OFFSETS: b""}  # Nothing else would show that the caller has the package.
        return payload, annotations

    def _unsendable_argument(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> str:
        """Return the number or the name of the argument that the serializer has refused, since it does not say."""
        for name, value in (*enumerate(args, 1), *kwargs.items()):
            try:
                _values.dump(self._serializer, _packed.expand(value))
            except TypeError, ValueError, errors.SerializeError:
                return str(name)
        return ""

    def _dump_call(
        self,
        target: str,
        method: str,
        args: tuple[Any, ...],
        kwargs: Mapping[str, Any],
        may_repeat: bool,
        typed: bool,
        kinds: Kinds | None,
    ) -> tuple[bytes | Pieces, Mapping[str, bytes]]:
        if self._id == SERPENT:
            if self._direct or (self.member_packs and may_repeat):
                packed, added = _pack_call(target, method, args, kwargs, typed, kinds)
                if packed and self._direct:
                    return packed, added
                if packed and len(packed) <= _MAX_RELAYED:
                    return _envelope(target, method), {_annotations.PACKED: bytes(packed), **added}
            if typed:
                args, kwargs = _packed.expand_arguments(args, kwargs)
            payload = _serpent.dump((target, method, args, kwargs), bytes_repr=True)
            return payload + _WANTS_PACKED if self._direct or self._relayed else payload, _NONE
        if self._id == MSGPACK and (self._direct or self._relayed):
            annotations = {_annotations.UTC_OFFSETS: b""}
            return _msgpack.dump((target, method, args, kwargs), annotations), annotations
        return bytes(writer_for(self._serializer).dumpsCall(target, method, args, kwargs)), _NONE

    def load_result(self, reply: Any, typed: Typing) -> Any:
        if self._id != SERPENT or reply.data[:1] != _RESULT:
            offsets = reply.annotations.get(_annotations.UTC_OFFSETS, b"")
            return _values.load(self._serializer, bytes(reply.data), UNREADABLE_RESULT, typed, offsets)
        self.member_packs = self._relayed
        if typed and (fingerprint := reply.annotations.pop(_annotations.FINGERPRINTS, None)):
            return Packed(reply.data[1:], bytes(fingerprint))
        try:
            return _packed.unpack(reply.data)[0]
        except Exception as error:
            raise errors.SerializeError(f"{UNREADABLE_RESULT}: {error}") from error

    def check_unpacked(self, error: BaseException) -> None:
        """Raise NotUnpacked if a remote exception is about the placeholder, and not from the method."""
        if not self._relayed or type(error) is not ValueError or _PLACEHOLDER not in str(error):
            return
        frames = "".join(getattr(error, "_pyroTraceback", None) or ()).split('File "')
        if len(frames) > 2 and frames[2].partition("\n")[0].endswith("loadsCall"):
            self.member_packs = False
            raise NotUnpacked(error)


def _pack_call(
    target: str, method: str, args: tuple[Any, ...], kwargs: Mapping[str, Any], typed: bool, kinds: Kinds | None
) -> tuple[bytes | Pieces | None, Mapping[str, bytes]]:
    if typed and (Packed in map(type, args) or Packed in map(type, kwargs.values())):
        packed, fingerprints = _packed.pack_typed_call(target, method, args, kwargs)
        return packed, {_annotations.FINGERPRINTS: fingerprints} if any(fingerprints) else _NONE
    values = (*args, kwargs) if kwargs else args
    return _packed.pack([target, method, list(args), kwargs], values, typed, kinds), _NONE


@functools.lru_cache(maxsize=1024)
def _envelope(target: str, method: str) -> bytes:
    placeholder = {"__class__": "float", "value": _PLACEHOLDER}
    return _serpent.dump((target, method, (placeholder,), {}), bytes_repr=True) + _IN_ANNOTATION


def is_packed_call(payload: bytes) -> bool:
    return payload[:1] == _CALL


def is_envelope(payload: bytes) -> bool:
    # The size is limited because open_envelope caches the payload.
    return payload[-len(_IN_ANNOTATION) :] == _IN_ANNOTATION and len(payload) < 1 << 14


@functools.lru_cache(maxsize=1024)
def open_envelope(payload: bytes) -> tuple[str, str]:
    """Return the object and the method of a call through a node. The node has checked these, and not the packed ones."""
    target, method, _, _ = _serpent.parse(payload)
    return target, method


class ServerCodec:
    """Reads one request and writes its result.

    ``packs`` is false unless the peer has asked in the handshake or is the leader in primary mode. Active mode, which
    logs calls and compares replies, therefore keeps serpent.
    """

    __slots__ = (
        "_arguments",
        "_fingerprints",
        "_offsets",
        "_packs",
        "_reply_packed",
        "notes",
        "proxy_refusal",
        "serializer",
        "typing",
    )

    def __init__(self, serializer: Serializer, annotations: dict[str, bytes], packs: bool, typed: Typing) -> None:
        self.serializer, self.typing = serializer, typed
        self._packs = packs and serializer.serializer_id == SERPENT
        self._reply_packed = False
        self._arguments = annotations.pop(_annotations.PACKED, None)
        self._offsets = annotations.pop(_annotations.UTC_OFFSETS, None)
        self._fingerprints = annotations.pop(_annotations.FINGERPRINTS, None)
        self.notes = Notes(take_annotations(annotations)) if annotations else None
        """What a request for a typed class has said beside its plain data."""
        self.proxy_refusal: Exception | None = None
        """If set, this is raised for a request that contains a stock proxy."""

    @classmethod
    def for_packed_call(cls, serializer: Serializer, typed: Typing) -> ServerCodec:
        """Return the codec for the result of a packed call without annotations, which the fast path has read."""
        codec = cls(serializer, {}, packs=True, typed=typed)
        codec._reply_packed = True
        return codec

    def loadsCall(self, payload: bytes) -> Any:
        if self._packs:
            self._reply_packed = True
            if is_packed_call(payload):
                target, method, args, kwargs = self._unpack(payload)
                return target, method, tuple(args), kwargs
            if self._arguments and is_envelope(payload):
                _, _, args, kwargs = self._unpack(self._arguments)
                return *open_envelope(bytes(payload)), tuple(args), kwargs
            self._reply_packed = payload[-len(_WANTS_PACKED) :] == _WANTS_PACKED
        serializer, kind = self.serializer, self.serializer.serializer_id
        if self.proxy_refusal and _values.has_stock_proxy(serializer, payload):
            raise self.proxy_refusal
        if self.typing is Typing.IMPLICIT:
            return self._parse_for_hints(bytes(payload))
        if self.typing:
            self.notes = self.notes or Notes()
            if kind == SERPENT:
                return _serpent.without_classes(_serpent.parse_request(payload), self.notes)
            call = _values.load_plain(kind, payload, self._offsets or b"", self.notes)
            return (call["object"], call["method"], call["params"], call["kwargs"]) if kind == JSON else call
        if kind == MSGPACK:
            return _msgpack.parse(payload, self._offsets or b"", classes=True)
        if kind in (SERPENT, MARSHAL):
            call = _serpent.parse_request(payload) if kind == SERPENT else _values.parse(kind, payload)
            target, method, args, kwargs = call
            return target, method, serializer.recreate_classes(args), serializer.recreate_classes(kwargs)
        return serializer.loadsCall(payload)

    def _parse_for_hints(self, payload: bytes) -> Any:
        """Read a call of a class without a decorator as Pyro would, but leave its instances to the hints."""
        kind = self.serializer.serializer_id
        notes = self.notes = self.notes or Notes()
        notes.is_from_package = self._reply_packed or self._offsets is not None
        if kind not in _values.PYROS_OWN:
            return self.serializer.loadsCall(payload)
        notes.is_as_parsed, notes.is_json = True, kind == JSON
        notes.has_texts = kind == JSON or (not notes.is_from_package and any(word in payload for word in _TEXT_FORMS))
        notes.lacks_tuples = kind in (JSON, MSGPACK) or (kind == SERPENT and not notes.is_from_package)
        notes.may_have_instances = b"__class__" in payload

        if kind == JSON:
            fields = json.loads(payload, parse_float=notes.parse_float)
            call = fields["object"], fields["method"], fields["params"], fields["kwargs"]
        elif kind == SERPENT:
            call = _serpent.parse_request(payload)
        else:
            call = _values.parse(kind, payload, self._offsets or b"")
        return with_data_classes(call, kind == SERPENT) if notes.may_have_instances else call

    def _unpack(self, message: bytes) -> Any:
        if self.typing and self._fingerprints:
            self.notes = self.notes or Notes()
            return _packed.unpack_typed_call(message, bytes(self._fingerprints))
        return _packed.unpack(message)

    def dumps(self, result: object, annotations: dict[str, bytes]) -> bytes | Pieces:
        """Return the payload of a result, and add the annotations that its reader needs."""
        if type(result) is Packed:
            if self._reply_packed:
                if result.fingerprint != _packed.NO_FINGERPRINT:
                    annotations[_annotations.FINGERPRINTS] = result.fingerprint
                is_large = len(result.data) >= SPLIT_FROM
                return Pieces([_RESULT, result.data]) if is_large else _RESULT + result.data
            result = _packed.expand(result)
        if self._reply_packed:
            message = [result]
            if packed := _packed.pack(message, message, self.typing is Typing.STRICT):
                return packed
        return self.dump_unpacked(result, annotations)

    def dump_unpacked(self, result: object, annotations: dict[str, bytes]) -> bytes:
        if self._offsets is not None and self.serializer.serializer_id == MSGPACK:
            return _msgpack.dump(result, annotations)
        return _values.dump(self.serializer, result)
