"""Turns a request into a call, and its outcome into a reply. Every kind of call goes through here."""

from __future__ import annotations

import contextlib
import contextvars
import functools
import logging
import math
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, cast

from Pyro5 import config, core, errors, protocol
from Pyro5.callcontext import current_context

from .._client._call import BLOCKS_OTHER_CALLS
from .._codec import _annotations, _packed
from .._codec._encoding import ServerCodec
from .._codec._large import SPLIT_FROM, Pieces
from .._codec._notes import Notes
from .._codec._received import withhold_from_stock_proxies
from .._codec._typing import Typing
from .._contract import Contract, contract_of
from .._errors import Unavailable
from .._interceptor import Interceptor, Invocation, arguments, run_intercepted
from .._tally import class_name
from ._abandonment import Watch
from ._blob import read_blob_call
from ._caller import ONEWAY_CALLER, Caller
from ._capacity import Capacity, Overloaded, Pushback
from ._connection import Connection, large_reply_to, reply_to
from ._containment import contain
from ._context import CURRENT, CallInfo
from ._encoder import IMMUTABLE, BatchEncoder, Encoded, Encoder, copy_response_annotations
from ._expose import Interface, Operation, Surround
from ._failures import (
    MemberUnavailable,
    exception_reply,
    failure,
    false_promise,
    from_the_method,
    in_mid_batch,
    not_admitted,
    push_back,
    refusal,
    serializer_of,
    unavailable,
)
from ._guard import Guard
from ._iterators import Iterators, Stream
from ._lane import Lane
from ._request import enter, part_of
from ._runner import frozen
from ._stats import EXCEPTION, NOT_EXECUTED, OK, SLOW, STATS, Totals
from ._turns import has_own_thread

log = logging.getLogger("pyro_cluster.serve")

MAX_ONEWAY = 1000
# By this text, the nodes tell a refusal from an application's own class named Unavailable.
_REFUSED = "refused the call as unavailable: "
_NEXT_ITEM = "get_next_stream_item"
_LOG_INTERVAL = 10.0  # seconds between two tracebacks of one method and class of exception


class MovedToLoop(BaseException):
    """Ends the work of a thread for a call that goes on on the event loop. The multiplexer catches it."""

    def __init__(self, call: CallInfo, member: str, operation: Operation) -> None:
        self.call, self.member, self.operation = call, member, operation
        self.context = contextvars.copy_context()


class Activity:
    """Counts the calls in progress."""

    def __init__(self) -> None:
        self.is_draining = False
        """Whether the server is waiting for its calls to end, and takes no new ones."""
        self._running: list[None] = []  # an atomic counter
        self._ended = 0.0

    def begin(self) -> None:
        self._running.append(None)

    def end(self) -> float:
        """Count a call as ended, and return the current monotonic time."""
        # Set the time first, or ``quiet_for`` could see no running call together with a stale time.
        now = self._ended = time.monotonic()
        self._running.pop()
        return now

    def quiet_for(self, since: float) -> float:
        return 0.0 if self._running else time.monotonic() - max(since, self._ended)


class Dispatcher:
    """Serves one object and ``Pyro.Daemon``.

    ``run`` executes the object's calls, but ``write`` those that may change a replica. ``extra`` are further methods.
    ``capacity`` admits the calls of all methods that do not have their own in ``own_capacities``.
    """

    def __init__(
        self,
        name: str,
        interface: Interface,
        run: Callable[[Operation], Any],
        extra: Mapping[str, Callable[..., Any]] | None = None,
        capacity: Capacity | None = None,
        max_oneway: int = MAX_ONEWAY,
        interceptors: Sequence[Interceptor] = (),
        guard: Guard | None = None,
        write: Callable[[Operation, Surround], Any] | None = None,
        cancel_abandoned: bool = False,
        replicated: bool = False,
        own_capacities: Mapping[str, Capacity] | None = None,
        limits_oneway: bool = True,
    ) -> None:
        extra = extra or {}
        if clash := extra.keys() & (interface.methods.keys() | interface.properties.keys()):
            raise TypeError(f"the name {min(clash)} is reserved for replication")
        if name == core.DAEMON_NAME:
            raise errors.DaemonError(f"the name {name} is reserved")
        withhold_from_stock_proxies()
        self.activity = Activity()
        self.totals = Totals()
        self.latest_error = 0.0, ""  # monotonic time and text
        self.guard = guard
        self.cancels_abandoned, self.is_replicated = cancel_abandoned, replicated
        self.iterators = Iterators(self._log, self._end_stream, guard)
        self.name, self.interface, self._run = name, interface, run
        self._write = write
        self.typing = interface.typing if interface.signatures else Typing.OFF
        self.reads = {"__getattr__"} | {
            name for name, method in interface.methods.items() if contract_of(method) is Contract.READ_ONLY
        }
        self.capacity = capacity or Capacity(None)
        self._own_capacities = dict(own_capacities or {})
        self.capacities = {self.capacity, *self._own_capacities.values()}
        self._oneway_capacity = None if limits_oneway else Capacity(None)
        self.has_limit = any(each.limit is not None for each in self.capacities)
        self.limits_concurrency = replicated or self.has_limit
        self._interceptors, self.is_intercepted = interceptors, bool(interceptors)
        self._oneway = threading.Semaphore(max_oneway)
        self._log_lock = threading.Lock()
        self._logged: dict[tuple[str, str], float] = {}
        self._builtins: dict[str, Mapping[str, Callable[..., Any]]] = {
            core.DAEMON_NAME: {
                "ping": lambda: None,
                "registered": lambda: list(self._builtins),
                "info": lambda: f"{core.DAEMON_NAME} of pyro-cluster, serving {name}",
                "get_metadata": lambda objectId, details=False: self.metadata(objectId, details),
                _NEXT_ITEM: self.iterators.next,
                "close_stream": lambda streamId: self.iterators.close(streamId, by_request=True),
            },
            name: extra,
        }
        self.fast_methods = set() if cancel_abandoned else {name for name in interface.methods if name[0] != "_"}
        """The methods that the fast path may call."""

    def serves(self, target: str) -> bool:
        return target in self._builtins

    def builtin(self, method: str) -> Callable[..., Any] | None:
        """Return one of the ``extra`` methods."""
        return self._builtins[self.name].get(method)

    def capacity_of(self, member: str) -> Capacity:
        return self._own_capacities.get(member, self.capacity)

    def needs_thread(self, member: str) -> bool:
        """Report whether code that may block runs around a method, so that even an async one needs a thread."""
        may_queue = self.capacity_of(member).limit is not None
        return may_queue or self.is_replicated or bool(self._interceptors) or self.cancels_abandoned

    def running_calls(self) -> list[CallInfo]:
        return [call for capacity in self.capacities for call in capacity.running()]

    def queued_calls(self) -> list[CallInfo]:
        return [call for capacity in self.capacities for call in capacity.queued()]

    def metadata(self, target: str, details: bool = False) -> dict[str, Any]:
        if not self.serves(target):
            raise errors.DaemonError("unknown object")
        interface = self.interface if target == self.name else Interface({}, {})
        metadata: dict[str, Any] = {
            "methods": {*interface.methods, *self._builtins[target]},
            "oneway": interface.oneway,
            "attrs": set(interface.properties),
        }
        if details:
            # Go servers use the key "details". A gateway that finds a signature there no longer asks for masks.
            metadata["signatures"] = interface.description
        return metadata

    def dispatch(self, connection: Connection, request: Any) -> bytes | Pieces:
        """Run a request in a fresh context, and return the reply. The reply to a one-way request must not be sent."""
        context = contextvars.Context()
        call = enter(connection, request)
        outcome, reply = context.run(self._dispatch, connection, request, call, context)
        caller = ONEWAY_CALLER if request.flags & protocol.FLAGS_ONEWAY else connection
        self.count(call, outcome, request.size, len(reply), caller)
        return reply

    def _dispatch(
        self, connection: Connection, request: Any, call: CallInfo, context: contextvars.Context
    ) -> tuple[str, bytes | Pieces]:
        flags = request.flags
        serializer = ServerCodec(serializer_of(request), request.annotations, connection.packs, self.typing)
        serializer.proxy_refusal = self.refusal_for_stranger(connection)
        oneway, batch = flags & protocol.FLAGS_ONEWAY, flags & protocol.FLAGS_BATCH
        encoder = self.encoder(serializer, connection)
        call._encoder = None if oneway else encoder
        CURRENT.set(call)
        try:
            if flags & protocol.FLAGS_KEEPSERIALIZED:
                target, method, blob = read_blob_call(request)
                args, kwargs = (blob,), dict[str, Any]()
                call._notes = Notes()
                call._notes.is_from_package = False  # Only stock clients send blobs.
            else:
                # The next line is part of the protocol: to Go, a traceback that ends in it means the call did not run.
                # See core/internal/traceback/stock.go.
                target, method, args, kwargs = serializer.loadsCall(request.data)
                request.data = None  # Free the payload, which may be large, before a long call.
                call._notes = serializer.notes
            if target not in self._builtins:
                raise errors.DaemonError("unknown object")  # clients know it by its traceback of one frame
            caller = ONEWAY_CALLER if oneway else connection
            if batch:
                call._member = None  # its calls are counted one by one
                is_intercepted, libraries = self.is_intercepted, self.interface.libraries
                parts = None if oneway else BatchEncoder(serializer, connection, is_intercepted, libraries)
                result = self._batch(call, target, args, caller, request, parts)
            elif oneway and method in self.interface.methods:
                call._member = None
                self._spawn(lambda: self._subcall(call, None, "", request.size, target, method, args, kwargs, caller))
            else:
                result = self._call(call, target, method, args, kwargs, caller)
            if oneway:
                return OK, b""
            return OK, self.reply(connection, request, context, encoder, call._member or method, result)
        except Exception as error:  # noqa: BLE001 - the caller gets it
            return self.reply_to_error(request, encoder, call, error)

    def refusal_for_stranger(self, connection: Connection) -> Exception | None:
        """Return an error if the caller may use no member of the object. It may still call those of Pyro.Daemon."""
        if connection.credentials is not None:
            return None
        error: Exception | None = self.guard.denial_of_all(connection.identity) if self.guard else None
        if error is None and self.is_replicated:
            error = errors.SecurityError(f"only nodes may call this server: call {self.name!r} by its name")
        return error

    def encoder(self, codec: ServerCodec, connection: Connection) -> Encoder:
        return Encoder(codec, connection, self.is_intercepted, self.interface.libraries)

    def reply(
        self,
        connection: Connection,
        request: Any,
        context: contextvars.Context,
        encoder: Encoder,
        member: str,
        result: Any,
    ) -> bytes | Pieces:
        """Return the reply with a result, or raise the reason why that cannot be sent."""
        if hasattr(result, "__next__") and isinstance(result, Iterator):
            stream = {}
            if config.ITER_STREAMING:
                stream[_annotations.STREAM] = self.iterators.add(result, connection, context).encode()
            notice = errors.ProtocolError("result of call is an iterator")
            return failure(request, notice, stream, protocol.FLAGS_ITEMSTREAMRESULT)
        try:
            encoded = encoder.result(result).checked()
            annotations = encoded.annotations
            if own := current_context.response_annotations:
                annotations = {**own, **annotations}
            payload, flags = encoded.payload, request.flags & protocol.FLAGS_BATCH
            if isinstance(payload, Pieces) or len(payload) >= SPLIT_FROM:
                return large_reply_to(request, payload, annotations, flags)
            return reply_to(request, payload, annotations, flags)
        except Exception as error:
            if member == _NEXT_ITEM:
                self.iterators.note_unsent_item(connection)
            self._log(member, error)
            raise

    def reply_to_error(self, request: Any, encoder: Encoder, call: CallInfo, error: Exception) -> tuple[str, bytes]:
        """Return the outcome and the reply for the exception that is being handled."""
        if isinstance(error, Pushback):
            call._member = None  # Pushback is not a refusal. The call is counted by the member where it ends.
            return NOT_EXECUTED, push_back(request, error)
        if isinstance(error, Overloaded):
            return NOT_EXECUTED, refusal(request, not_admitted(error))
        if isinstance(error, MemberUnavailable):
            return EXCEPTION, refusal(request, unavailable(error))  # The status would call NOT_EXECUTED an overload.
        # A client that is late in noticing its own timeout must not take this for the method's answer.
        is_cut_off = self.cancels_abandoned and time.monotonic() >= call._deadline
        annotations = {_annotations.DEADLINE: b""} if is_cut_off else None
        return EXCEPTION, exception_reply(request, bytes(encoder.take_exception(error).payload), annotations)

    def _call(
        self, call: CallInfo, target: str, method: str, args: Any, kwargs: Any, caller: Caller, mid_batch: bool = False
    ) -> Any:
        kwargs = kwargs or {}
        if builtin := self._builtins[target].get(method):
            call._member = None
            return builtin(*args, **kwargs)
        if target != self.name:
            raise AttributeError(f"{target} has no attribute {method!r}")
        try:
            member, operation = self.interface.operation(method, args, kwargs, call._notes, self.is_intercepted)
            call._member, call._reads = member, method in self.reads
            if self.guard:
                self.guard.check(call._identity, member)
        except (AttributeError, PermissionError) as error:
            self.totals.rejected.add(class_name(error))
            raise
        call._permitted = True
        BLOCKS_OTHER_CALLS.set(self.limits_concurrency)
        if self.cancels_abandoned:
            self._watch_caller(call, caller)
        args = arguments(method, args)
        return self.execute(call, member, operation, args, kwargs, caller, mid_batch)

    def execute(
        self,
        call: CallInfo,
        member: str,
        operation: Operation,
        args: Any,
        kwargs: Any,
        caller: Caller,
        mid_batch: bool = False,
    ) -> Any:
        """Run a call that the ACL allows. Its worker is freed only when the next call cannot change its outcome."""
        runs_on_loop = caller.is_lane and cast(Lane, caller).make_way(member)
        capacity = self._own_capacities.get(member, self.capacity)  # capacity_of, without the cost of a call
        if self._oneway_capacity and has_own_thread():
            capacity = self._oneway_capacity
        capacity.acquire(call, caller, mid_batch)
        if runs_on_loop:
            raise MovedToLoop(call, member, operation)
        keeps_place = False
        try:
            if self._write and not call._reads:
                surround = functools.partial(self._surround, member, args, kwargs, call._encoder)
                result = self._write(operation, surround)
            elif self._interceptors:
                result = self._run_intercepted(member, args, kwargs, operation)
            else:
                result = self._run(operation)
            if capacity.limit is not None and current_context.response_annotations:
                copy_response_annotations()
            if type(result) in IMMUTABLE:
                return result
            result = frozen(result)
            keeps_place = capacity.covers_streams and _opens_stream(call, result)
            return result
        except Exception as error:
            self.note_exception(call, member, error)
            raise
        finally:
            if keeps_place:
                capacity.keep_for_stream(call)
            else:
                capacity.release(call)

    def note_exception(self, call: CallInfo, member: str, error: Exception) -> None:
        """Encode and log the exception of a method, which is being handled. Raise a refusal in place of Unavailable."""
        # A replica may commit what a failed call has changed, and no other member would take the call.
        if isinstance(error, Unavailable) and not self.is_replicated:
            if call._encoder is not None:
                call._encoder.drop_exception()
            self._log(member, error, _REFUSED)
            raise MemberUnavailable(error) from error
        if call._encoder is not None:
            call._encoder.keep_exception(error)
        self._log(member, error)

    def _watch_caller(self, call: CallInfo, caller: Caller) -> None:
        """Have the call stopped once nobody waits for it, unless it must run to its end."""
        is_oneway = caller is ONEWAY_CALLER
        is_replicated_write = self.is_replicated and not call._reads
        if is_oneway or is_replicated_write:
            return
        watch = Watch(call, caller)
        if watch.is_abandoned():
            raise Overloaded("its caller no longer waits")
        watch.install()

    def _surround(self, member: str, args: Any, kwargs: Any, encoder: Encoder | None, run: Callable[[], Any]) -> Any:
        """Run a write with its interceptors and the encoding of its result, so that their errors undo it."""
        result = self._intercept(member, args, kwargs, run) if self._interceptors else run()
        return result if encoder is None else encoder.result(result).checked()

    def _run_intercepted(self, member: str, args: Any, kwargs: Any, operation: Operation) -> Any:
        """Run a method within the interceptors, which may raise Unavailable only while the call has had no effect."""
        may_have_effect = False

        def run() -> Any:
            nonlocal may_have_effect
            may_have_effect = True
            try:
                return self._run(operation)
            except Unavailable:
                may_have_effect = False
                raise

        try:
            return self._intercept(member, args, kwargs, run)
        except Unavailable as error:
            if may_have_effect and not self.is_replicated:
                raise false_promise(error) from error
            raise

    def _intercept(self, member: str, args: Any, kwargs: Any, run: Callable[[], Any]) -> Any:
        received = current_context.annotations
        annotations = {key: bytes(value) for key, value in received.items()} if received else {}
        if self.typing:  # Only typed arguments can still be packed.
            args, kwargs = _packed.expand_arguments(args, kwargs)
        # An empty dict is not copied, because interceptors may rely on adding keyword arguments to it.
        invocation = Invocation(self.name, member, tuple(args), kwargs and {**kwargs}, annotations)
        return contain(lambda each: run_intercepted(each, invocation, run), self._interceptors)

    def _subcall(self, parent: CallInfo, encoder: Encoder | None, suffix: str, size: int, *request: Any) -> Any:
        """Run and count a call that has no reply of its own."""
        call = part_of(parent, suffix)
        call._encoder = encoder
        context, outcome = contextvars.Context(), OK
        context.run(CURRENT.set, call)
        try:
            return context.run(self._call, call, *request)
        except Exception as error:
            outcome = NOT_EXECUTED if isinstance(error, Overloaded) else EXCEPTION
            raise
        finally:
            self.count(call, outcome, size, 0, ONEWAY_CALLER)

    def count(self, call: CallInfo, outcome: str, received: int, sent: int, caller: Caller) -> None:
        call._has_ended = True
        if call._member is None:
            return
        if call._is_stream:
            STATS.count_bytes(self.name, call._member, received, sent)
        else:
            seconds = time.monotonic() - call._began
            may_be_abandoned = outcome != OK or seconds > SLOW  # asking the connection costs a system call
            if call._permitted:  # denials and unknown methods say nothing about this member
                if may_be_abandoned and caller.is_lost():
                    self.totals.count_abandoned(seconds, call._deadline - call._began)
                else:
                    self.totals.count(outcome, seconds, call._began + seconds > call._deadline)
            STATS.count_call(self.name, call._member, outcome, seconds, received, sent)

    def _end_stream(self, stream: Stream) -> None:
        member = stream.call._member
        if member is None:  # The iterator was an item of another stream, and not the result of a method.
            return
        capacity = self.capacity_of(member)
        if capacity.covers_streams:
            capacity.release_stream(stream.call)
        outcome = EXCEPTION if stream.has_failed else OK
        seconds = stream.opening_seconds
        if stream.is_abandoned:
            self.totals.count_abandoned(seconds, stream.timeout)
        else:
            self.totals.count(outcome, seconds, late=seconds > stream.timeout)
        STATS.count_call(self.name, member, outcome, seconds, received=0, sent=0)

    def _batch(
        self,
        batch: CallInfo,
        target: str,
        calls: Any,
        caller: Caller,
        request: Any,
        encoder: BatchEncoder | None,
    ) -> Encoded | None:
        results: list[Any] = []
        try:
            for i, (method, args, kwargs) in enumerate(calls):
                share = request.size // len(calls)
                call = target, method, args, kwargs, caller, i > 0
                results.append(self._subcall(batch, encoder, f"-{i}", share, *call))
        except Exception as error:
            is_refused = isinstance(error, Overloaded | MemberUnavailable)
            if encoder is None or (is_refused and not results):
                raise
            results.append(encoder.take_exception(in_mid_batch(error)))
        return None if encoder is None else encoder.join(results)

    def _spawn(self, call: Callable[[], object]) -> None:
        """Run a one-way call in a thread, so that it does not hold up its connection."""
        values = current_context.to_global()

        def run() -> None:
            try:
                current_context.from_global(values)
                call()
            except Exception as error:  # noqa: BLE001 - nobody waits for it
                log.debug("%s: a one-way call failed: %r", self.name, error)
            finally:
                self.activity.end()
                self._oneway.release()

        self._oneway.acquire()
        self.activity.begin()
        try:
            threading.Thread(target=run, name="pyro-cluster oneway", daemon=True).start()
        except RuntimeError:  # out of threads
            run()

    def _log(self, member: str, error: Exception, remark: str = "") -> None:
        key, now = (member, type(error).__name__), time.monotonic()
        self.totals.raised.add(class_name(error))
        text = ": ".join(key)
        with contextlib.suppress(Exception):  # The error's __str__ may raise.
            text += f": {remark}{str(error)[:200]}"
        self.latest_error = now, text.encode(errors="replace").decode()
        with self._log_lock:
            if now - self._logged.get(key, -math.inf) < _LOG_INTERVAL:
                return
            self._logged[key] = now
        frames = from_the_method(error)
        if frames is None and isinstance(error, TypeError):  # an argument or a result that does not fit its hint
            log.warning("%s.%s raised %s: %s", self.name, *key, error)
        else:
            log.warning(
                "%s.%s raised %s", self.name, *key, exc_info=(type(error), error, frames or error.__traceback__)
            )


def _opens_stream(call: CallInfo, result: object) -> bool:
    """Report whether ``reply`` will register a result as a stream. One-way calls and batches cannot have streams."""
    has_own_reply = type(call._encoder) is Encoder
    return has_own_reply and isinstance(result, Iterator) and bool(config.ITER_STREAMING)
