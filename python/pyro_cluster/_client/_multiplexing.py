"""The step before each attempt of a call that may multiplex: gets a lane ready, or a slot for a plain connection."""

from __future__ import annotations

import contextlib
import copy
import time
from collections.abc import Collection

from .._errors import Closed
from .._io._runtime import is_deadline
from ._call import Call
from ._connect import connect_deadline, dial
from ._group import Group
from ._member import TRANSPORT_ERRORS, Member, SharedDial
from ._outcome import Failed


def needs_preparation(group: Group, call: Call, member: Member) -> bool:
    """Report whether the call's slot may be of the wrong kind for the member, so that the fast path must not begin."""
    if group.always_multiplexes:
        return group.plain_slots is not None and not member.multiplexes
    return not member.multiplexes or member.needs_thread_for(call.name)


async def prepare_attempt(group: Group, call: Call, member: Member, unfit: Collection[Member]) -> Member | None:
    """Return the member that gets the attempt, or None if the call must choose again. Raises Failed.

    If the member needs a plain connection and none is free, the attempt may go to another one that is not ``unfit``.
    """
    if not group.always_multiplexes:
        return await _prepare_in_extra_slot(group, call, member)

    may_get_lane = member.multiplexes is not False and not call.needs_plain
    if may_get_lane and not member.has_free_lane():
        has_dialled = await _connect(group, call, member)
        if not has_dialled and member.multiplexes is not False and not member.has_free_lane():
            return None

    slots = group.plain_slots
    if slots is None:
        return member
    if member.multiplexes and not call.needs_plain:
        if not call.attempts:
            slots.release(call)
        return member
    if slots.holds(call):
        return member

    slots.release(call)
    slots.enqueue(call)
    slots.resize()  # This also lowers the limit, as when a stock server has joined.
    if slots.holds(call):
        return member
    alternative = _member_with_free_lane(group, call, member, unfit)
    is_hedge = bool(call.attempts)  # It must not wait, since the open attempt may be answered meanwhile.
    if alternative or is_hedge:
        slots.release(call)
        return alternative
    with contextlib.suppress(Closed):  # The choice of the next member reports it, with the outcome so far.
        await group.wait_for_slot(call, slots)
    return None  # The member may have failed meanwhile.


async def _prepare_in_extra_slot(group: Group, call: Call, member: Member) -> Member | None:
    """Get a lane ready. If the request or a new member rules that out, exchange the slot for an ordinary one."""
    may_get_lane = not call.needs_plain and not member.needs_thread_for(call.name)
    if may_get_lane and not member.has_free_lane():
        await _connect(group, call, member)
        if member.multiplexes is not False and not member.has_free_lane():
            return None
    if may_get_lane and not needs_preparation(group, call, member):
        return member

    call.needs_plain = True
    if call.attempts:  # A hedge must not wait. Only a stock server has too few threads to take it without a slot.
        return member if member.metadata is not None and member.metadata.is_own_server else None
    group.note_refusal(call)
    group.release_slots(call)
    with contextlib.suppress(Closed):  # The choice of the next member reports it, with the outcome so far.
        await group.take_slot(call)
    return None


async def _connect(group: Group, call: Call, member: Member) -> bool:
    """Connect, or wait for the call that does. Report whether this call has connected."""
    member.calls.add(call)
    try:
        if (shared := member.shared_dial) is None:
            await _dial_for_all(group, call, member)
            return True
        if not await shared.ended.wait(connect_deadline(group, call, member) - time.monotonic()):
            raise TimeoutError("timed out")
        if shared.error is not None:
            raise copy.copy(shared.error)
        return False
    except TRANSPORT_ERRORS as error:
        raise Failed(error) from None
    except BaseException:
        group.note_cancellation(call, member)
        raise
    finally:
        member.calls.discard(call)


async def _dial_for_all(group: Group, call: Call, member: Member) -> None:
    shared = member.shared_dial = SharedDial(group.runtime.event())
    try:
        connection = await dial(group, call, member, multiplex=True)
    except TRANSPORT_ERRORS as error:
        if not is_deadline(error):  # The other calls may have more time.
            shared.error = copy.copy(error)
        raise
    finally:
        member.shared_dial = None
        shared.ended.set()

    if call.session is not None and not connection.metadata.sessionless:
        connection.close()  # A session takes no such connection from the pool, where it would only hold a thread.
    else:
        member.release(connection)


def _member_with_free_lane(group: Group, call: Call, plain: Member, unfit: Collection[Member]) -> Member | None:
    """Return a member that can take the attempt without a plain connection."""
    has_session = call.session is not None and call.session.member is not None
    is_tied = has_session or call.key_hash is not None or not group.policy.spreads_calls
    if is_tied or call.needs_plain or call.waits:
        return None
    members = [member for member in group.subset.members or group.members if member not in unfit]
    candidates = [
        member
        for member in members
        if member.multiplexes and member.is_healthy and member.is_as_near_as(plain) and member.has_free_lane()
    ]
    return group.policy.pick(candidates, call.name)
