"""Failover: the one retry loop, for the servers of an object and for the nodes alike."""

from __future__ import annotations

import random
import time
from collections.abc import Collection, Iterable
from typing import Any

from Pyro5 import errors, protocol
from Pyro5.callcontext import current_context
from Pyro5.core import URI

from ._call import DESCRIBE, Call, end_to_end
from ._codes import Code, code_of
from ._connection import Connection, Message, Metadata
from ._contract import Contract
from ._errors import Closed, is_unavailable
from ._iterator import AsyncRemoteIterator
from ._keys import Keys
from ._member import CONNECT_TIMEOUT, TRANSPORT_ERRORS, Dialer, Member, is_denial
from ._runtime import reset_after_fork

_MIN_PAUSE, _MAX_PAUSE = 0.01, 0.25  # after all members have failed; short, so that a new leader is found soon
_PROBE_AFTER = 0.25  # seconds without a reply
_FREE_RESETS = 3  # a request that has ended more connections may be what crashes the servers


class _Failed(Exception):
    """An attempt failed, and another member may do better."""

    def __init__(self, error: BaseException, *, sent: bool = False, repeatable: bool = True) -> None:
        self.error, self.sent, self.repeatable = error, sent, repeatable


class Group:
    """Interchangeable servers of one object.

    A call that surely did not run goes to the next member. One that may have run does so only if its
    contract allows it. When all members have failed, the next round begins after a pause, until the
    deadline. A sticky group stays with one member for as long as that answers.
    """

    def __init__(self, name: str, dialer: Dialer, uris: Iterable[URI] = (), *, sticky: bool = False) -> None:
        self.name = name
        self.metadata: Metadata | None = None  # of the member that was called last
        self._dialer = dialer
        self._runtime = dialer.runtime
        self._members = [Member(uri, dialer) for uri in uris]  # replaced, never changed
        self._sticky = sticky
        self._preferred: str | None = None  # a location
        self._stale = False
        self._used = 0.0
        self.after_fork()
        reset_after_fork(self)

    def after_fork(self) -> None:
        self._slots = self._runtime.semaphore(self._dialer.max_connections)
        self._keys = Keys()
        self._random = random.Random()  # not the module's, which the application may have seeded
        for member in self._members:
            member.after_fork()

    async def _refresh(self, call: Call) -> None:
        """Renew a list of members that is stale. A fixed list never is."""

    async def call(self, call: Call) -> Any:
        """Return the result of the call, or raise the method's exception, NotExecuted or OutcomeUnknown."""
        self._used = started = time.monotonic()
        call.deadline = started + call.timeout
        slots = self._slots
        if call.queued and not await slots.acquire(call.deadline):
            busy = self._dialer.max_connections
            raise call.failure(self.name, f"all {busy} connections (max_connections) were busy for {call.timeout:g} s")
        try:
            if self._stale:
                await self._refresh(call)
            tried: list[Member] = []
            resets = 0
            while not self._runtime.closed:
                if time.monotonic() >= call.deadline:
                    raise call.failure(self.name, f"no reply within {call.deadline - started:.3g} s")
                member = self._pick(tried)
                if member is None:
                    if tried and all(is_denial(call.errors[each.location]) for each in tried):
                        raise call.failure(self.name, "no server admits this client")
                    if not call.maybe_ran and any(_is_overload(call.errors[each.location]) for each in tried):
                        raise call.failure(self.name, "the object is overloaded")
                    tried.clear()
                    call.rounds += 1
                    await self._pause(call, min(_MIN_PAUSE * 2 ** min(call.rounds, 10), _MAX_PAUSE))
                    continue
                try:
                    return await self._attempt(call, member, started)
                except _Failed as failed:
                    error, sent, repeatable = failed.error, failed.sent, failed.repeatable
                tried.append(member)
                if not _is_overload(error):
                    member.eject(error)
                if sent or time.monotonic() < call.deadline or member.location not in call.errors:
                    call.errors[member.location] = error  # unless the deadline cut the attempt short
                call.maybe_ran |= sent
                if not repeatable:
                    raise call.failure(self.name, "it got no result, and is not declared read-only or idempotent")
                if sent and isinstance(error, ConnectionError) and (resets := resets + 1) >= _FREE_RESETS:
                    await self._pause(call, _MAX_PAUSE * 2 ** min(resets - _FREE_RESETS + 1, 7))
            if call.maybe_ran and call.declared is not Contract.READ_ONLY:
                raise call.failure(self.name, str(Closed()))
            raise Closed
        finally:
            if call.queued:
                slots.release()
            if call.key is not None:
                call.key.finish()

    async def _pause(self, call: Call, seconds: float) -> None:
        try:
            await self._runtime.sleep(min(seconds * self._random.uniform(0.5, 1), call.deadline - time.monotonic()))
        except Closed:
            return  # the retry loop reports it, with the outcome so far

    def _pick(self, tried: Collection[Member]) -> Member | None:
        """Choose among the healthiest members that were not tried: the less busy of two, drawn by weight."""
        members = self._members
        if len(members) == 1:
            return None if members[0] in tried else members[0]
        untried = [member for member in members if member not in tried]
        candidates = [member for member in untried if not member.ejected]
        if candidates and len(candidates) < len(untried):
            for member in untried:
                if member.ejected:
                    member.probe()
        candidates = [member for member in candidates if member.alive] or candidates or untried
        if not candidates:
            return None
        for member in candidates:
            if member.location == self._preferred and not member.ejected:
                return member
        one, other = self._random.choices(candidates, [member.weight for member in candidates], k=2)
        return one if len(one.calls) * other.weight <= len(other.calls) * one.weight else other

    async def _attempt(self, call: Call, member: Member, started: float) -> Any:
        patience = 2 ** min(call.rounds, 5)  # when all members were too slow, each gets twice the time
        connection = member.take()
        reusable = True
        member.calls.add(call)
        try:
            if connection is None or member.ejected or time.monotonic() > connection.trusted_until:
                doubted, connection = connection, None
                try:
                    limit = min(time.monotonic() + CONNECT_TIMEOUT * patience, call.deadline)
                    connection = await member.verify(doubted, limit)
                except TRANSPORT_ERRORS as error:
                    raise _Failed(error) from None
            metadata = self.metadata = connection.metadata
            if not call.is_offered(metadata):
                missing = f"remote object '{self.name}' has no exposed attribute or method '{call.name}'"
                raise self._rejection(call, member, AttributeError(missing))
            if call.method == DESCRIBE:
                return metadata

            oneway = call.method in metadata.oneway
            contract = call.contract(metadata)
            if call.maybe_ran and not contract:
                raise _Failed(errors.ProtocolError("this server does not allow the call to be repeated"))
            if contract is Contract.NUMBERED and not oneway and call.key is None:
                call.key = self._keys.next()
                call.annotations["PCSQ"] = call.key.annotation
            if call.name in metadata.time_limits:
                call.deadline = min(call.deadline, started + metadata.time_limits[call.name])
            limit = call.deadline
            if call.attempt_timeout is not None:
                limit = min(limit, time.monotonic() + call.wait + call.attempt_timeout * patience)
            try:
                request = call.request(connection, member.object_id, oneway, limit)
            except errors.ProtocolError as error:
                raise self._rejection(call, member, error) from None

            repeatable = bool(contract) and not (oneway and contract is Contract.NUMBERED)
            reusable = False
            try:
                await connection.stream.send(request, limit)
                if oneway:
                    reusable = True
                    return None
                if call.attempt_timeout is not None:
                    reply = await connection.receive(limit)
                else:
                    reply = await self._await_reply(member, connection, limit, patience if repeatable else None)
            except TRANSPORT_ERRORS as error:
                raise _Failed(error, sent=True, repeatable=repeatable) from None

            if reply.flags & protocol.FLAGS_ITEMSTREAMRESULT and reply.annotations.get("STRM"):
                items = AsyncRemoteIterator(member, connection, bytes(reply.annotations["STRM"]).decode(), call.timeout)
                connection = None
                member.readmit()
                return items
            reusable = True
            return self._result(call, member, connection, reply, repeatable)
        finally:
            member.calls.discard(call)
            if connection is not None:
                if reusable:
                    member.release(connection)
                else:
                    connection.close()  # also after Ctrl-C or a cancellation: the reply must not reach the next call

    async def _await_reply(
        self, member: Member, connection: Connection, deadline: float, patience: int | None
    ) -> Message:
        """Wait for a reply, and meanwhile tell a slow method from a server that hangs by probing it.

        New calls avoid a server that fails its probe. This call gives up on it too, unless patience is
        None or there is no other member.
        """
        sent = now = time.monotonic()
        while True:
            try:
                return await connection.receive(min(now + _PROBE_AFTER, deadline))
            except TimeoutError as error:
                now = time.monotonic()
                if now >= deadline or error.errno:  # with an errno, TCP has given up the connection
                    raise
                if any(other is not member for other in self._members):
                    if member.ejected and patience is not None and now - sent >= CONNECT_TIMEOUT * patience:
                        raise
                    member.probe()

    def _result(self, call: Call, member: Member, connection: Connection, reply: Message, repeatable: bool) -> Any:
        annotations = reply.annotations
        if reply.flags & protocol.FLAGS_ITEMSTREAMRESULT:
            raise errors.ProtocolError("the result is an iterator, but the server does not allow streaming")
        value = connection.decode(reply)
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
                raise _Failed(value, sent=True, repeatable=repeatable)
        member.readmit()
        if "PCLD" in annotations:
            self._preferred = bytes(annotations["PCLD"]).decode(errors="replace")
        elif self._sticky:
            self._preferred = member.location
        current_context.response_annotations = end_to_end(annotations) if annotations else {}
        if raised:
            raise value
        return value

    def _rejection(self, call: Call, member: Member, error: Exception) -> Exception:
        """Return the exception for a request that no member would take. An earlier attempt may have run, though."""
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
