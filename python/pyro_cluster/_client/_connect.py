"""The first step of an attempt: gets a connection that works, from the pool or from the call's session.

Most calls find an idle connection that needs no check, and do not come here.
"""

from __future__ import annotations

import contextlib
import math
import time

from .._errors import Closed
from .._io._runtime import is_deadline
from ._call import DESCRIBE, TIMEOUT, Call
from ._connection import Connection
from ._group import Group
from ._member import CONNECT_TIMEOUT, TRANSPORT_ERRORS, Member
from ._options import NO_OPTIONS
from ._outcome import Failed
from ._route import is_offered
from ._session import KEEPALIVE_TIMEOUT, Session

_MAX_PING_WAIT = 30.0

# The backoff and the learned connect timeout may take this share of a call's timeout. So an urgent call, such as
# the renewal of a short lease, still finds a node that is back.
_DIAL_TIMEOUT_SHARE = 1 / 3


async def from_pool(group: Group, call: Call, member: Member, idle: Connection | None) -> Connection:
    """Return the idle connection after a check, or a new one. Raises Failed."""
    try:
        return await _checked(group, call, member, idle)
    except TRANSPORT_ERRORS as error:
        raise Failed(error) from None
    except BaseException:
        group.note_cancellation(call, member)
        raise


async def _checked(group: Group, call: Call, member: Member, idle: Connection | None) -> Connection:
    if idle is None:
        return await _open(group, call, member)
    if member.ejected or time.monotonic() > idle.trusted_until:
        await _ping(group, call, member, idle)
    # For example, list() probes for __len__.
    is_probe_of_python = call.method.request == DESCRIBE and call.name.startswith("__")
    if is_offered(call.method, idle.metadata) or is_probe_of_python:
        return idle
    # A server of this package gains no methods while it runs. So a lane, whose dial would have no slot, needs no new
    # handshake, and neither does a call that can fail over to another member.
    if idle.is_lane or (idle.metadata.is_package and _is_offered_elsewhere(group, call, member)):
        return idle
    return await _with_new_methods(group, call, member, idle)


def _is_offered_elsewhere(group: Group, call: Call, lacking: Member) -> bool:
    """Report whether a member that the call can still try is known to have its method."""
    if not group.policy.spreads_calls:
        return False
    for member in group.members:
        can_be_tried = member is not lacking and member.is_healthy and member.location not in call.errors
        if can_be_tried and member.metadata is not None and is_offered(call.method, member.metadata):
            return True
    return False


def connect_deadline(group: Group, call: Call, member: Member) -> float:
    factor = call.timeout_factor
    all_are_slow = call.rounds > 0 and all(map(is_deadline, call.errors.values()))
    if all_are_slow and group.policy.spreads_calls:
        factor *= 2 * len(group.members) - 1  # short rounds over many members would use up the time
    timeout = max(CONNECT_TIMEOUT * factor, member.connect_allowance, _learned_timeout(group, call, member))
    now = time.monotonic()
    if call.options is not NO_OPTIONS:
        timeout = min(timeout, _timeout_of_options(group, call, member, now))
    return min(now + timeout, call.deadline)


def _timeout_of_options(group: Group, call: Call, member: Member, now: float) -> float:
    """Return for how long a proxy's options let a call connect. It can neither hedge nor read a reply meanwhile."""
    options, allowance = call.options, member.connect_allowance
    timeout = max(min(options.hedge_after, options.silence_timeout), allowance) if allowance else math.inf
    if any(attempt.is_late for attempt in call.attempts):
        return min(timeout, (call.deadline - now) / 2)  # The first attempt may still succeed.

    is_tied = call.session is not None or call.key_hash is not None or member.is_node
    if is_tied or call.rounds or call.attempts or not group.policy.spreads_calls:
        return math.inf
    # To give up one dial for another would only add to an overload.
    others = (each for each in group.members if each is not member and each.is_as_near_as(member))
    return timeout if any(each.is_healthy and each.has_idle_connection(call.holder) for each in others) else math.inf


def _learned_timeout(group: Group, call: Call, member: Member) -> float:
    """Return the time that the client's earlier dials suggest, unless waiting that long could delay a failover."""
    has_alternative = any(other is not member and not other.backoff.is_failing for other in group.members)
    if member.backoff.is_failing and has_alternative:
        return 0.0
    return min(member.backoff.timeout, _DIAL_TIMEOUT_SHARE * call.timeout)


async def _open(group: Group, call: Call, member: Member) -> Connection:
    # A member that has not multiplexed is asked again, since another kind of server may have taken its address.
    return await dial(group, call, member, multiplex=member.multiplexes is False and call.wants_lane)


async def dial(group: Group, call: Call, member: Member, multiplex: bool) -> Connection:
    """Return a new connection. With ``multiplex`` that is a lane, if the server agrees."""
    deadline = connect_deadline(group, call, member)
    await member.backoff.wait_for_turn(deadline, _DIAL_TIMEOUT_SHARE * call.timeout)
    if not member.backoff.is_failing:
        deadline = connect_deadline(group, call, member)  # The wait for a dial that has succeeded does not count.
    connection = await (member.connect_multiplexed(deadline) if multiplex else member.connect(deadline))
    if connection.is_lane:
        group.note_multiplexing()
    elif call.holder is not None and not connection.metadata.sessionless:
        group.dialer.pool.reserve(member.location, connection, call.holder)
    return connection


async def _ping(group: Group, call: Call, member: Member, idle: Connection) -> None:
    now = time.monotonic()
    if_silent = if_alive = connect_deadline(group, call, member)
    if now < idle.backlog_until or idle.pinned:
        # A new connection would escape the backpressure on one-way calls, or lose the session.
        if_alive = now + min((call.deadline - now) / 2, _MAX_PING_WAIT)
    if idle.pinned:
        if_silent = min(now + KEEPALIVE_TIMEOUT, call.deadline)
    if len(group.members) == 1:
        if_silent = max(if_silent, if_alive)
    await member.ping(idle, if_silent, if_alive)


async def _with_new_methods(group: Group, call: Call, member: Member, idle: Connection) -> Connection:
    """Make a new handshake, since the object may have gained the method after the last one."""
    try:
        fresh = await _open(group, call, member)
    except BaseException as error:
        if idle.pinned and isinstance(error, TRANSPORT_ERRORS):
            return idle
        member.release(idle)
        raise
    if call.session is None and is_offered(call.method, fresh.metadata):
        idle.close()
        member.close_idle(like=idle)
        return fresh
    fresh.close()
    idle.metadata = fresh.metadata
    return idle


async def join_session(group: Group, call: Call, session: Session) -> None:
    """Wait for the call's turn on the session's connection.

    This must precede taking a slot. Otherwise waiting calls could hold all slots while the holder of the turn needs
    one.
    """
    session.join(call)
    if session.member:
        await _take_turn(group, call, session)


async def from_session(group: Group, call: Call, member: Member, session: Session) -> Connection | None:
    """Return the session's connection, or a connection that the session may then keep. Raises Failed.

    Returns None if another call has connected the session meanwhile. This call then has its turn, and starts anew.
    """
    if session.member is None:
        idle = member.take(time.monotonic(), plain=not call.wants_lane)
    elif session.has_turn(call):
        idle = session.connection
    else:
        await _wait_behind(group, call, session)
        return None

    connection = await from_pool(group, call, member, idle)
    if connection.metadata.sessionless:
        session.end_turn(call)
        return connection
    may_go_elsewhere = not is_offered(call.method, connection.metadata)
    if connection.pinned or may_go_elsewhere or await _pin(call, member, connection, session):
        return connection
    await _wait_behind(group, call, session)
    return None


async def _pin(call: Call, member: Member, connection: Connection, session: Session) -> bool:
    """Pin a new connection to the session, or else close it, so that its session instance never enters the pool."""
    try:
        if await session.take_turn(call, time.monotonic()) and session.member is None:
            session.member, session.connection = member, connection
            connection.pinned = True
    finally:
        if not connection.pinned:
            connection.close()
    return connection.pinned


async def _wait_behind(group: Group, call: Call, session: Session) -> None:
    group.release_slots(call)
    with contextlib.suppress(Closed):  # the next attempt reports it
        await _take_turn(group, call, session)
        await group.take_slot(call)


async def _take_turn(group: Group, call: Call, session: Session) -> None:
    if not await session.take_turn(call, call.deadline):
        reason = f"other calls of its with block had the connection for its timeout of {call.timeout:.3g} s"
        raise call.failure(group.name, reason, TIMEOUT)
