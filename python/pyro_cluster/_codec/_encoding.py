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
from collections.abc import Mapping
from typing import Any

from Pyro5 import errors
from Pyro5.callcontext import current_context

from . import _msgpack, _packed, _serpent, _values
from ._values import JSON, MSGPACK, SERPENT, Serializer

PACKED = "PCPK"

_CALL, _RESULT = b"\x94", b"\x91"  # msgpack's arrays of four and of one
# Comments, and not annotations, which a stock proxy in a released member would send on with its own calls.
_WANTS_PACKED, _IN_ANNOTATION = b"\n#pack?", b"\n#pack!"
_PLACEHOLDER = "the arguments are in the annotation PCPK"
_UNREADABLE = "the call ran, but its result cannot be read"
# Serpent takes up to six times as much. So a packed call also fits in serpent, even the 400 KiB of nodes before 0.5.
_MAX_RELAYED = 64 << 10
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
        self._member_packs = False
        self.kind = direct, relayed
        """The server of any connection of one kind can be sent the same payload."""

    def dump_call(
        self,
        target: str,
        method: str,
        args: tuple[Any, ...],
        kwargs: Mapping[str, Any],
        may_repeat: bool = False,
        typed: bool = False,
    ) -> tuple[bytes, Mapping[str, bytes]]:
        """Return the payload and its annotations. ``may_repeat`` says that the caller handles NotUnpacked."""
        if self._id == SERPENT:
            if self._direct or (self._member_packs and may_repeat):
                values = (*args, kwargs) if kwargs else args
                packed = _packed.pack([target, method, list(args), kwargs], values, typed)
                if packed and (self._direct or len(packed) <= _MAX_RELAYED):
                    return (packed, _NONE) if self._direct else (_envelope(target, method), {PACKED: packed})
            payload = _serpent.dump((target, method, args, kwargs), bytes_repr=True)
            return payload + _WANTS_PACKED if self._direct or self._relayed else payload, _NONE
        if self._id == MSGPACK and (self._direct or self._relayed):
            annotations = {_msgpack.OFFSETS: b""}
            return _msgpack.dump((target, method, args, kwargs), annotations), annotations
        return bytes(self._serializer.dumpsCall(target, method, args, kwargs)), _NONE

    def load_result(self, reply: Any, typed: bool) -> Any:
        if self._id != SERPENT or reply.data[:1] != _RESULT:
            offsets = reply.annotations.get(_msgpack.OFFSETS, b"")
            return _values.load(self._serializer, bytes(reply.data), _UNREADABLE, typed, offsets)
        self._member_packs = self._relayed
        try:
            return _packed.unpack(reply.data)[0]
        except Exception as error:
            raise errors.SerializeError(f"{_UNREADABLE}: {error}") from error

    def check_unpacked(self, error: BaseException) -> None:
        """Raise NotUnpacked if a remote exception is about the placeholder, and not from the method."""
        if not self._relayed or type(error) is not ValueError or _PLACEHOLDER not in str(error):
            return
        frames = "".join(getattr(error, "_pyroTraceback", None) or ()).split('File "')
        if len(frames) > 2 and frames[2].partition("\n")[0].endswith("loadsCall"):
            self._member_packs = False
            raise NotUnpacked(error)


@functools.lru_cache(maxsize=1024)
def _envelope(target: str, method: str) -> bytes:
    placeholder = {"__class__": "float", "value": _PLACEHOLDER}
    return _serpent.dump((target, method, (placeholder,), {}), bytes_repr=True) + _IN_ANNOTATION


@functools.lru_cache(maxsize=1024)
def _open_envelope(payload: bytes) -> tuple[str, str]:
    target, method, _, _ = _serpent.parse(payload)
    return target, method


class ServerCodec:
    """Reads one request and writes its result, with the methods of a Pyro5 serializer.

    ``packs`` is false unless the peer has asked in the handshake or is the leader in primary mode. Active mode, which
    logs calls and compares replies, so keeps serpent.
    """

    __slots__ = ("_arguments", "_offsets", "_packs", "_reply_packed", "_serializer", "_typed")

    def __init__(self, serializer: Serializer, annotations: dict[str, bytes], packs: bool, typed: bool) -> None:
        self._serializer, self._typed = serializer, typed
        self._packs = packs and serializer.serializer_id == SERPENT
        self._reply_packed = False
        self._arguments = annotations.pop(PACKED, None)
        self._offsets = annotations.pop(_msgpack.OFFSETS, None)

    def loadsCall(self, payload: bytes) -> Any:
        if self._packs:
            self._reply_packed = True
            if payload[:1] == _CALL:
                target, method, args, kwargs = _packed.unpack(payload)
                return target, method, tuple(args), kwargs
            mark = payload[-len(_WANTS_PACKED) :]
            if self._arguments and mark == _IN_ANNOTATION and len(payload) < 1 << 14:  # it is cached
                _, _, args, kwargs = _packed.unpack(self._arguments)
                return *_open_envelope(bytes(payload)), tuple(args), kwargs  # the method that the node has checked
            self._reply_packed = mark == _WANTS_PACKED
        serializer, kind = self._serializer, self._serializer.serializer_id
        if self._typed:
            call = _values.load_plain(kind, payload, self._offsets or b"")
            return (call["object"], call["method"], call["params"], call["kwargs"]) if kind == JSON else call
        if kind == MSGPACK:
            return _msgpack.parse(payload, self._offsets or b"", classes=True)
        if kind == SERPENT:
            target, method, args, kwargs = _serpent.parse(payload)
            return target, method, serializer.recreate_classes(args), serializer.recreate_classes(kwargs)
        return serializer.loadsCall(payload)

    def dumps(self, result: object) -> bytes:
        if self._reply_packed:
            message = [result]
            if packed := _packed.pack(message, message, self._typed):
                return packed
        if self._offsets is not None and self._serializer.serializer_id == MSGPACK:
            return _msgpack.dump(result, current_context.response_annotations)
        return _values.dump(self._serializer, result)
