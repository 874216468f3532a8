"""Turns a request into a call, and its outcome into a reply. Every kind of call goes through here."""

from __future__ import annotations

import contextvars
import logging
import marshal
import math
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from Pyro5 import client, config, core, errors, protocol, serializers
from Pyro5.callcontext import current_context

from . import _codes
from ._capacity import Capacity, Overloaded, ShuttingDown
from ._context import CURRENT, CallInfo
from ._expose import Interface, Operation
from ._server_connection import Connection, reply_to
from ._server_iterators import Iterators

log = logging.getLogger("pyro_cluster.serve")

_HOP_BY_HOP = ("PCSQ", "PCDL", "PCID")  # stock proxies would send these on with each call that a method makes
_MAX_ONEWAY = 1000
_LOG_INTERVAL = 10.0  # seconds between two tracebacks of one method and class of exception


class Activity:
    """Counts the calls in progress."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._running = 0
        self._ended = 0.0

    def begin(self) -> None:
        with self._lock:
            self._running += 1

    def end(self) -> None:
        with self._lock:
            self._running -= 1
            self._ended = time.monotonic()

    def quiet_for(self, since: float) -> float:
        with self._lock:
            return 0.0 if self._running else time.monotonic() - max(since, self._ended)


class Dispatcher:
    """Serves one object and ``Pyro.Daemon``. ``run`` executes the object's calls; ``extra`` are further methods."""

    def __init__(
        self,
        name: str,
        interface: Interface,
        run: Callable[[Operation], Any],
        extra: Mapping[str, Callable[..., Any]] | None = None,
        max_concurrency: int | None = None,
    ) -> None:
        extra = extra or {}
        if clash := extra.keys() & (interface.methods.keys() | interface.properties.keys()):
            raise TypeError(f"the name {min(clash)} is reserved for replication")
        if name == core.DAEMON_NAME:
            raise errors.DaemonError(f"the name {name} is reserved")
        self.activity = Activity()
        self.iterators = Iterators()
        self._name, self._interface, self._run = name, interface, run
        self.capacity = Capacity(max_concurrency)
        self._oneway = threading.Semaphore(_MAX_ONEWAY)
        self._log_lock = threading.Lock()
        self._logged: dict[tuple[str, str], float] = {}
        self._builtins: dict[str, Mapping[str, Callable[..., Any]]] = {
            core.DAEMON_NAME: {
                "ping": lambda: None,
                "registered": lambda: list(self._builtins),
                "info": lambda: f"{core.DAEMON_NAME} of pyro-cluster, serving {name}",
                "get_metadata": self.metadata,
                "get_next_stream_item": self.iterators.next,
                "close_stream": self.iterators.close,
            },
            name: extra,
        }

    def metadata(self, target: str) -> dict[str, set[str]]:
        if target not in self._builtins:
            raise errors.DaemonError("unknown object")
        interface = self._interface if target == self._name else Interface({}, {})
        return {
            "methods": {*interface.methods, *self._builtins[target]},
            "oneway": interface.oneway,
            "attrs": set(interface.properties),
        }

    def dispatch(self, connection: Connection, request: Any) -> bytes:
        """Run a request in a fresh context, and return the reply. That of a one-way request is not to be sent."""
        return contextvars.Context().run(self._dispatch, connection, request)

    def _dispatch(self, connection: Connection, request: Any) -> bytes:
        serializer = serializer_of(request)
        _enter(connection, request)
        try:
            if request.flags & protocol.FLAGS_KEEPSERIALIZED:
                info, target, method = marshal.loads(request.annotations["BLBI"])
                args, kwargs = (client.SerializedBlob(info, request, is_blob=True),), dict[str, Any]()
            else:
                target, method, args, kwargs = serializer.loadsCall(request.data)  # Go seeks this line in tracebacks
                request.data = None  # it may be large, and the call long
            if target not in self._builtins:
                raise errors.DaemonError("unknown object")  # clients know it by its traceback of one frame
            oneway, batch = request.flags & protocol.FLAGS_ONEWAY, request.flags & protocol.FLAGS_BATCH
            result: Any = None
            if batch:
                result = self._batch(target, args)
            elif oneway and method in self._interface.methods:
                self._spawn(lambda: self._call(target, method, args, kwargs))
            else:
                result = self._call(target, method, args, kwargs)
            if oneway:
                return b""
            if isinstance(result, Iterator):
                stream = {"STRM": self.iterators.add(result, connection).encode()} if config.ITER_STREAMING else {}
                notice = errors.ProtocolError("result of call is an iterator")
                return _failure(request, notice, stream, protocol.FLAGS_ITEMSTREAMRESULT)
            return reply_to(request, serializer.dumps(result), current_context.response_annotations, flags=batch)
        except ShuttingDown as error:
            return refusal(request, errors.ConnectionClosedError(str(error)))
        except Overloaded as error:
            return refusal(request, _overloaded(error))
        except Exception as error:  # noqa: BLE001 - the caller gets it
            return _failure(request, _with_traceback(error))

    def _call(self, target: str, method: str, args: Any, kwargs: Any, mid_batch: bool = False) -> Any:
        kwargs = kwargs or {}
        if builtin := self._builtins[target].get(method):
            return builtin(*args, **kwargs)
        if target != self._name:
            raise AttributeError(f"{target} has no attribute {method!r}")
        member, operation = self._interface.operation(method, args, kwargs)
        with self.capacity.slot(member, CURRENT.get()._deadline, mid_batch):
            try:
                return self._run(operation)
            except Exception as error:
                self._log(member, error)
                raise

    def _batch(self, target: str, calls: Any) -> list[Any]:
        results: list[Any] = []
        try:
            for method, args, kwargs in calls:
                results.append(self._call(target, method, args, kwargs, mid_batch=bool(results)))
        except Exception as error:
            if isinstance(error, Overloaded) and not results:
                raise
            # Earlier calls have run, so a refusal must not have the code that says "not executed".
            failure = TimeoutError(str(error)) if isinstance(error, Overloaded) else error
            encoded = serializers.SerializerBase.class_to_dict(_with_traceback(failure))
            del failure  # a cycle through the traceback would keep the method's locals alive
            results.append({"__class__": "Pyro5.core._ExceptionWrapper", "exception": encoded})
        return results

    def _spawn(self, call: Callable[[], object]) -> None:
        """Run a one-way call in a thread, so that it does not hold up its connection."""
        values, context = current_context.to_global(), contextvars.copy_context()

        def run() -> None:
            try:
                current_context.from_global(values)
                context.run(call)
            except Exception as error:  # noqa: BLE001 - nobody waits for it
                log.debug("%s: a one-way call failed: %r", self._name, error)
            finally:
                self.activity.end()
                self._oneway.release()

        self._oneway.acquire()
        self.activity.begin()
        try:
            threading.Thread(target=run, name="pyro-cluster oneway", daemon=True).start()
        except RuntimeError:  # out of threads
            run()

    def _log(self, member: str, error: Exception) -> None:
        key, now = (member, type(error).__name__), time.monotonic()
        with self._log_lock:
            if now - self._logged.get(key, -math.inf) < _LOG_INTERVAL:
                return
            self._logged[key] = now
        log.warning("%s.%s raised %s", self._name, *key, exc_info=error)


def serializer_of(request: Any) -> Any:
    if request.serializer_id not in serializers.serializers_by_id:
        raise errors.SerializeError(f"the server lacks serializer {request.serializer_id}")
    return serializers.serializers_by_id[request.serializer_id]


def refusal(request: Any, error: Exception) -> bytes:
    """Return the reply that says that the call did not run."""
    return _failure(request, error, {"PCNX": b""})


def _enter(connection: Connection, request: Any) -> None:
    """Describe the request in ``current_call()`` and in Pyro's ``current_context``."""
    deadline = math.inf
    milliseconds = request.annotations.get("PCDL", b"")
    if len(milliseconds) == 4 and not request.flags & protocol.FLAGS_ONEWAY:
        deadline = time.monotonic() + int.from_bytes(milliseconds, "big") / 1000
    CURRENT.set(CallInfo(connection.common_name, deadline))
    for annotation in _HOP_BY_HOP:
        request.annotations.pop(annotation, None)
    correlated = request.flags & protocol.FLAGS_CORR_ID
    current_context.correlation_id = uuid.UUID(bytes=request.corr_id) if correlated else uuid.uuid4()
    current_context.client, current_context.client_sock_addr = connection, connection.peer
    current_context.seq, current_context.msg_flags = request.seq, request.flags
    current_context.serializer_id = request.serializer_id
    current_context.annotations, current_context.response_annotations = request.annotations, {}


def _overloaded(reason: Overloaded) -> Exception:
    error = TimeoutError(f"the object is overloaded: {reason}")
    setattr(error, _codes.ATTRIBUTE, _codes.Code.OVERLOADED.value)
    return error


def _with_traceback(error: Exception) -> Exception:
    vars(error)["_pyroTraceback"] = errors.format_traceback(detailed=config.DETAILED_TRACEBACK)
    return error


def _failure(request: Any, error: Exception, annotations: Mapping[str, bytes] | None = None, flags: int = 0) -> bytes:
    serializer = serializer_of(request)
    try:
        payload = serializer.dumps(error)
    except Exception as reason:  # noqa: BLE001 - serializers raise all kinds
        plain = errors.PyroError(f"Error serializing exception: {reason}. Original exception: {type(error)}: {error}")
        vars(plain)["_pyroTraceback"] = vars(error).get("_pyroTraceback")
        payload = serializer.dumps(plain)
    return reply_to(request, payload, annotations, flags=flags | protocol.FLAGS_EXCEPTION)
