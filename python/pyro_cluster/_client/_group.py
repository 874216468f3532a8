"""Failover: the one retry loop, for the servers of an object and for the nodes alike."""

from __future__ import annotations

import contextlib
import os
import random
import time
from collections.abc import Collection, Coroutine
from typing import Any

from Pyro5 import errors, protocol
from Pyro5.callcontext import current_context

from .._codec._codes import Code, code_of
from .._codec._encoding import NotUnpacked
from .._codec._remote_exceptions import with_remote_traceback
from .._contract import Contract
from .._errors import Closed, is_unavailable
from .._interceptor import Interceptor, Invocation, arguments, intercept
from .._io._runtime import is_deadline, log, reset_after_fork
from ._admission import Slots
from ._attempt import Attempt, first_ended, needs_another
from ._balancer import pick
from ._call import DESCRIBE, Call, end_to_end
from ._connection import Connection, Metadata, Refused
from ._iterator import AsyncRemoteIterator
from ._keys import Keys
from ._member import CONNECT_TIMEOUT, TRANSPORT_ERRORS, Dialer, Member, is_denial
from ._session import MAX_SILENCE, Session

_MIN_PAUSE, _MAX_PAUSE = 0.01, 0.25  # after all members have failed; short, so that a new leader is found soon
_ROUND = 1.0  # seconds after which members are tried again while an attempt is open
_MAX_PING_WAIT = 30.0
_FREE_RESETS = 3  # a request that has ended more connections may be what crashes the servers


class _Failed(Exception):
    """An attempt failed, and another member may do better."""

    def __init__(self, error: BaseException, *, sent: bool = False, repeatable: bool = True) -> None:
        self.error, self.sent, self.repeatable = error, sent, repeatable


class Group:
    """Interchangeable servers of one object.

    A call that surely did not run goes to the next member. One that may have run does so only if its
    contract allows it. When all members have failed, the next round begins after a pause, until the
    deadline. An attempt at a silent member stays open beside the next one, and the first reply wins.
    A call of a session that has a connection uses only that, whether or not its server is still a member.
    """

    interceptors: tuple[Interceptor, ...] = ()
    _sticky = False

    def __init__(self, name: str, dialer: Dialer) -> None:
        self.name = name
        self.metadata: Metadata | None = None  # of the member that was called last
        self._dialer = dialer
        self.serializer_id: int = dialer.serializer.serializer_id
        self.runtime = dialer.runtime
        self._members: list[Member] = []  # replaced, never changed
        self._preferred: str | None = None  # a location
        self._stale = False
        self.used = 0.0
        self.after_fork()
        reset_after_fork(self)

    def after_fork(self) -> None:
        self._slots = Slots(self.runtime, self._dialer.max_connections)
        self._keys = Keys()
        self._random = random.Random()  # not the module's, which the application may have seeded
        for member in self._members:
            member.after_fork()

    async def _refresh(self, call: Call) -> None:
        """Renew a list of members that is stale."""

    def _suspect_list(self) -> None:
        """Note that a member has failed, perhaps because the list is out of date."""

    def call(self, call: Call) -> Coroutine[Any, Any, Any]:
        """Return the result of the call, or raise the method's exception, NotExecuted or OutcomeUnknown."""
        return self._intercept(call) if self.interceptors and call.method != DESCRIBE else self._call(call)

    async def _intercept(self, call: Call) -> Any:
        invocation = Invocation(self.name, call.name, arguments(call.method, call.args), call.kwargs, call.annotations)
        with intercept(self.interceptors, invocation):
            return await self._call(call)

    async def _call(self, call: Call) -> Any:
        self.used = started = time.monotonic()
        call.deadline = started + call.timeout
        try:
            if call.session:
                call.session.join(call)
                if call.session.member:
                    await self._take_turn(call, call.session)
            await self._admit(call, started)
            result = await self._retry(call, started)
            self._finish(call)  # not in a finally clause, where Ctrl-C could skip it
        except BaseException:
            self._finish(call)
            for attempt in call.attempts:
                self._count_failure(attempt)
                self._abandon(call, attempt.member)
            raise
        return result

    def _abandon(self, call: Call, member: Member) -> None:
        """Check a member at which a call was cancelled. The caller's own timeout may be shorter than all of ours."""
        member.probe()
        if call.attempt_timeout is not None and not call.wait and self._preferred == member.location:
            self._preferred = None  # a node that is cut off from the others passes its probes

    async def _take_turn(self, call: Call, session: Session) -> None:
        if not await session.take_turn(call, call.deadline):
            raise call.failure(self.name, "other calls of its with block had the connection until the timeout")

    async def _requeue(self, call: Call, session: Session, started: float) -> None:
        """Wait behind a call that has connected the session meanwhile, and that may need the slot."""
        self._slots.release(call)
        with contextlib.suppress(Closed):  # the retry loop reports it
            await self._take_turn(call, session)
            await self._admit(call, started)

    async def _admit(self, call: Call, started: float) -> None:
        deadline = call.deadline
        if self.metadata and call.name in self.metadata.time_limits:
            deadline = min(deadline, started + self.metadata.time_limits[call.name])
        if call.queued and not await self._slots.admit(call, call.name, deadline):
            busy = f"all {self._dialer.max_connections} connections (max_connections) were busy"
            raise call.failure(self.name, f"{busy} for {time.monotonic() - started:.3g} s")

    def _finish(self, call: Call) -> None:
        for attempt in call.attempts:
            attempt.connection.close()  # its reply must not reach the next call
            attempt.member.calls.discard(call)
        self._slots.release(call)
        if call.session:
            call.session.leave(call)
        if call.key is not None:
            call.key.finish()

    async def _retry(self, call: Call, started: float) -> Any:
        if self._stale:
            await self._refresh(call)
        tried: list[Member] = []
        attempts, resets = call.attempts, 0
        while not self.runtime.closed:
            ended = None
            if attempts:
                ended = await first_ended(attempts)
                member = ended.member if ended else self._pick_another(call, tried)
            elif time.monotonic() >= call.deadline:
                raise call.failure(self.name, f"no reply within {call.deadline - started:.3g} s")
            elif (member := self._pick(call, tried)) is None:
                await self._next_round(call, tried, started)
            if member is None:
                continue
            try:
                if ended:
                    return self._conclude(call, ended)
                if metadata := await self._send(call, member, started):
                    return metadata if call.method == DESCRIBE else None
                continue
            except NotUnpacked as refusal:
                if not call.may_pack:
                    raise refusal.error from None
                call.start_over()
                continue
            except _Failed as failed:
                error, sent, repeatable = failed.error, failed.sent, failed.repeatable
            tried.append(member)
            call.failed_at = time.monotonic()
            if not _is_overload(error) and not isinstance(error, AttributeError):
                member.eject(error)
                self._suspect_list()
                if ended and sent:
                    self._count_failure(ended)
                elif ended and ended.connection.pinned:
                    ended.connection.close()  # the server no longer serves the object
            if sent or call.failed_at < call.deadline or member.location not in call.errors:
                call.errors[member.location] = error  # unless the deadline cut the attempt short
            call.maybe_ran |= sent
            if not repeatable:
                raise call.failure(self.name, "it got no result, and is not declared read-only or idempotent")
            if sent and isinstance(error, ConnectionError) and (resets := resets + 1) >= _FREE_RESETS:
                await self._pause(call, _MAX_PAUSE * 2 ** min(resets - _FREE_RESETS + 1, 7))
        call.maybe_ran |= bool(attempts)
        if call.maybe_ran and call.declared is not Contract.READ_ONLY:
            raise call.failure(self.name, str(Closed()))
        raise Closed

    async def _next_round(self, call: Call, tried: list[Member], started: float) -> None:
        if tried and all(is_denial(call.errors[each.location]) for each in tried):
            raise call.failure(self.name, "no server admits this client")
        if not call.maybe_ran and any(_is_overload(call.errors[each.location]) for each in tried):
            raise call.failure(self.name, "the object is overloaded")
        # A server that is out of threads gets one back when a session ends, whose calls need slots for that.
        refused = any(isinstance(call.errors[each.location], Refused) for each in tried)
        tried.clear()
        call.rounds += 1
        if refused:
            self._slots.release(call)
        await self._pause(call, min(_MIN_PAUSE * 2 ** min(call.rounds, 10), _MAX_PAUSE))
        if refused:
            with contextlib.suppress(Closed):  # the retry loop reports it
                await self._admit(call, started)
        if self._stale:
            with contextlib.suppress(Closed):  # the retry loop reports it
                await self._refresh(call)

    async def _pause(self, call: Call, seconds: float) -> None:
        try:
            await self.runtime.sleep(min(seconds * self._random.uniform(0.5, 1), call.deadline - time.monotonic()))
        except Closed:
            return  # the retry loop reports it, with the outcome so far

    def _pick(self, call: Call, tried: Collection[Member]) -> Member | None:
        if session := call.session:
            if session.has_turn(call):
                session.drop_if_broken()
            if member := session.member:
                return None if member in tried else member
        members = self._members
        if len(members) == 1:
            return None if members[0] in tried else members[0]
        untried = [member for member in members if member not in tried] if tried else members
        return pick(untried, self._preferred, self._sticky, self._random)

    def _pick_another(self, call: Call, tried: list[Member]) -> Member | None:
        """Return a member that should get the call too, because those that have it are silent."""
        if call.attempt_timeout is not None or not needs_another(call.attempts, self._members):
            return None
        if tried and time.monotonic() - call.failed_at >= _ROUND:
            tried.clear()
            call.rounds += 1
        silent = [member for member in self._members if member.ejected]
        for member in silent:
            member.probe()
        if pinned := next((attempt for attempt in call.attempts if attempt.connection.pinned), None):
            silence = time.monotonic() - max(pinned.sent, pinned.member.silent_since)
            if silence >= MAX_SILENCE and len(silent) < len(self._members):
                pinned.deadline = 0.0  # it times out, and the call fails over
            return None
        call.maybe_ran = True
        return self._pick(call, [*tried, *silent, *(attempt.member for attempt in call.attempts)])

    async def _connect(self, call: Call, member: Member, idle: Connection | None) -> Connection:
        """Return the idle connection after a check, or a new one."""
        now = time.monotonic()
        factor = call.timeout_factor
        if call.rounds and not self._sticky and all(map(is_deadline, call.errors.values())):
            factor *= 2 * len(self._members) - 1  # all are slow, and short rounds over many would use up the time
        limit = min(now + max(CONNECT_TIMEOUT * factor, member.connect_allowance), call.deadline)
        if idle is None:
            return await member.connect(limit)
        if member.ejected or now > idle.trusted_until:
            if_alive = limit
            if now < idle.backlog_until or idle.pinned:
                # A new connection would escape the backpressure on one-way calls, or lose the session.
                if_alive = now + min((call.deadline - now) / 2, _MAX_PING_WAIT)
            if_silent = min(now + MAX_SILENCE, call.deadline) if idle.pinned else limit
            await member.ping(idle, max(if_silent, if_alive) if len(self._members) == 1 else if_silent, if_alive)
        if call.is_offered(idle.metadata) or (call.method == DESCRIBE and call.name.startswith("__")):
            return idle
        try:  # the object may have gained the method since the handshake
            fresh = await member.connect(min(time.monotonic() + limit - now, call.deadline))
        except BaseException as error:
            if idle.pinned and isinstance(error, TRANSPORT_ERRORS):
                return idle
            member.release(idle)
            raise
        if call.session is None and call.is_offered(fresh.metadata):
            idle.close()
            member.close_idle()
            return fresh
        fresh.close()
        idle.metadata = fresh.metadata
        return idle

    async def _send(self, call: Call, member: Member, started: float) -> Metadata | None:
        """Add an attempt to the call, or wait for its turn. If it needs no reply, return the member's metadata."""
        session = call.session
        if session is None or session.member is None:
            connection = member.take(sessionless=session is not None)
        elif session.has_turn(call):
            connection = session.connection
        else:
            await self._requeue(call, session, started)
            return None
        attempt, reusable = None, True
        try:
            member.calls.add(call)
            now = time.monotonic()
            if (
                connection is None
                or member.ejected
                or now > connection.trusted_until
                or not call.is_offered(connection.metadata)
            ):
                idle, connection = connection, None
                try:
                    connection = await self._connect(call, member, idle)
                except TRANSPORT_ERRORS as error:
                    raise _Failed(error) from None
                except BaseException:
                    self._abandon(call, member)
                    raise
                now, self.metadata = time.monotonic(), connection.metadata
                reusable = session is None or connection.pinned or connection.metadata.sessionless
                if not call.is_offered(connection.metadata):
                    missing = f"remote object '{self.name}' has no exposed attribute or method '{call.name}'"
                    if not connection.pinned and self._may_offer(call, member):
                        raise _Failed(AttributeError(missing))
                    raise self._rejection(call, member, AttributeError(missing))
            metadata = self.metadata = connection.metadata
            contract = call.contract(metadata)
            if call.maybe_ran and not contract:
                raise _Failed(errors.ProtocolError("this server does not allow the call to be repeated"))
            if session and metadata.sessionless:
                session.end_turn(call)
            elif session and not connection.pinned:
                if not await session.take_turn(call, now) or session.member:
                    connection.close()
                    await self._requeue(call, session, started)
                    return None
                session.member, session.connection = member, connection
                connection.pinned = reusable = True
            if call.method == DESCRIBE:
                return metadata

            oneway = call.method in metadata.oneway
            if contract is Contract.NUMBERED and not oneway and call.key is None:
                call.key = self._keys.next()
                call.annotations["PCSQ"] = call.key.annotation
            elif contract and call.key is None and not call.id:
                call.id = os.urandom(16)
            if call.name in metadata.time_limits:
                call.deadline = min(call.deadline, started + metadata.time_limits[call.name])
            limit = call.deadline
            if call.attempt_timeout is not None:
                limit = min(limit, now + call.wait + call.attempt_timeout * call.timeout_factor)
            try:
                request = call.request(connection, member.object_id, oneway, limit)
            except errors.ProtocolError as error:
                raise self._rejection(call, member, error) from None

            repeatable = bool(contract) and not (oneway and contract is Contract.NUMBERED)
            reusable = False
            try:
                await (connection.stream.send(request, limit) if oneway else connection.begin(request))
            except TRANSPORT_ERRORS as error:
                raise _Failed(error, sent=True, repeatable=repeatable) from None
            if oneway:
                reusable = True
                return metadata
            attempt = Attempt(member, connection, repeatable, now, limit)
            call.attempts.append(attempt)
            return None
        finally:
            if attempt is None:
                member.calls.discard(call)
                if connection is not None and reusable:
                    member.release(connection)
                elif connection is not None:
                    connection.close()

    def _may_offer(self, call: Call, lacking: Member) -> bool:
        """Report whether another member may have the method, as during a rolling upgrade."""
        if self._sticky or call.name.startswith("__"):
            return False
        return any(
            not (member is lacking or member.ejected or member.fallback or member.location in call.errors)
            for member in self._members
        )

    def _conclude(self, call: Call, attempt: Attempt) -> Any:
        """Return the result of an attempt that has ended, and give up its connection."""
        member, connection = attempt.member, attempt.connection
        member.calls.discard(call)
        call.attempts.remove(attempt)
        self._slots.observe(call.name, time.monotonic() - attempt.sent, attempt.error is None)
        if attempt.error is not None:
            connection.close()
            raise _Failed(attempt.error, sent=True, repeatable=attempt.repeatable)
        reply = attempt.reply
        if reply.flags & protocol.FLAGS_ITEMSTREAMRESULT and (stream := reply.annotations.get("STRM")):
            self._answered(call, attempt, raised=False)
            return AsyncRemoteIterator(member, connection, call.session, bytes(stream).decode(), call.timeout)
        try:
            return self._result(call, attempt)
        finally:
            member.release(connection)

    def _result(self, call: Call, attempt: Attempt) -> Any:
        member, reply = attempt.member, attempt.reply
        annotations = reply.annotations
        if reply.flags & protocol.FLAGS_ITEMSTREAMRESULT:
            raise errors.ProtocolError("the result is an iterator, but the server does not allow streaming")
        value = attempt.connection.decode(reply, call.typed)
        raised = reply.flags & protocol.FLAGS_EXCEPTION
        if raised:
            if code_of(value) == Code.KEY_EXPIRED:
                call.maybe_ran = True
                raise self._rejection(call, member, value)
            lost = is_unavailable(value)
            if "PCNX" in annotations or _is_unknown_object(value):
                if lost or isinstance(value, (errors.DaemonError, TimeoutError)):
                    raise _Failed(value)
                raise self._rejection(call, member, value)
            if lost or "PCDL" in annotations:
                raise _Failed(value, sent=True, repeatable=attempt.repeatable)
        self._answered(call, attempt, raised)
        if "PCLD" in annotations:
            leader = bytes(annotations["PCLD"]).decode(errors="replace")
            if not self._sticky:  # its host name may have several addresses
                named = (each.location for each in self._members if each.uri.location == leader and not each.ejected)
                self._preferred = next(named, leader)
            elif any(each.location == leader and not each.fallback for each in self._members):
                self._preferred = leader
        current_context.response_annotations = end_to_end(annotations) if annotations else {}
        if raised:
            raise with_remote_traceback(value, member.location)
        return value

    def _answered(self, call: Call, attempt: Attempt, raised: bool) -> None:
        attempt.member.readmit()
        if self._sticky:
            self._preferred = attempt.member.location
        elif raised:
            self._count_failure(attempt)
        else:
            attempt.member.failures.succeed(attempt.sent)
        for other in call.attempts:
            if other.sent < attempt.sent:
                self._count_failure(other)

    def _count_failure(self, attempt: Attempt) -> None:
        if self._sticky:
            return
        failures = attempt.member.failures
        was_outlier = failures.outlier
        failures.fail(attempt.sent, (member.failures for member in self._members))
        if failures.outlier and not was_outlier:
            log.warning("%s fails far more often than the other members, and gets few calls", attempt.member.uri)

    def _rejection(self, call: Call, member: Member, error: Exception) -> Exception:
        """Return the exception for a request that no member would take. An earlier attempt may have run, though."""
        if call.attempts:
            return _Failed(error)
        if not call.maybe_ran:
            return error
        call.errors[member.location] = error
        return call.failure(self.name, "its repetition was rejected")


def _is_overload(error: BaseException) -> bool:
    return code_of(error) == Code.OVERLOADED


def _is_unknown_object(error: BaseException) -> bool:
    """Report whether a stock daemon says that it lacks the object, and not that a call made by the method did."""
    if not isinstance(error, errors.DaemonError) or error.args != ("unknown object",):
        return False
    traceback = "".join(getattr(error, "_pyroTraceback", None) or ())
    return traceback.count('File "') == 1
