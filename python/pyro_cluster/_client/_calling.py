"""The path of a call, for the servers of an object and for the nodes alike.

A call takes a slot, and the policy picks a member. The first attempt takes the fast path if it is eligible. The
slow path goes on from wherever that has stopped, and makes all other attempts.
"""

from __future__ import annotations

import contextlib
import time
import traceback
from collections.abc import Coroutine
from typing import Any

from .._codec import _annotations
from .._interceptor import Interception, Invocation, arguments
from .._io._process import notice_fork
from ._by_key import pick_by_key
from ._call import BLOCKS_OTHER_CALLS, DESCRIBE, OUTER_DEADLINE, Call
from ._connect import join_session
from ._fast_path import first_attempt
from ._group import Group
from ._multiplexing import needs_preparation
from ._slow_path import SlowPath


def make_call(group: Group, call: Call) -> Coroutine[Any, Any, Any]:
    """Return the result of the call, or raise the method's exception, NotExecuted or OutcomeUnknown."""
    if group.interceptors and call.method.request != DESCRIBE:
        return _intercept(group, call)
    return _call(group, call)


async def _intercept(group: Group, call: Call) -> Any:
    args = arguments(call.method.request, call.args)
    # This annotation is a part of the arguments, which interceptors cannot change.
    unset = call.annotations.pop(_annotations.UNSET_FIELDS, None)
    with Interception(group.interceptors, Invocation(group.name, call.name, args, call.kwargs, call.annotations)):
        if unset:
            call.annotations[_annotations.UNSET_FIELDS] = unset
        return await _call(group, call)


async def _call(group: Group, call: Call) -> Any:
    notice_fork()
    group.used = call.started = now = time.monotonic()
    group.calls += 1
    call.deadline = now + call.timeout
    if BLOCKS_OTHER_CALLS.get() is not None:
        _nest(group, call)

    slots = group.slots
    if group.always_multiplexes:
        call.may_multiplex = True
    try:
        if call.session:
            await join_session(group, call, call.session)
        if group.always_multiplexes and (fallback := group.fallback) and call.queued and fallback.covers(call, now):
            if not fallback.slots.enqueue(call):
                await group.wait_for_slot(call, fallback.slots)
            now = time.monotonic()
        if call.queued and not slots.enqueue(call):
            await group.wait_for_slot(call, slots)
            now = time.monotonic()
        if group.extra_slots is not None:
            group.extra_slots.begin(call, now)

        if group.is_stale:
            await group.refresh(call)
            now = time.monotonic()

        if call.key_hash is not None and not _has_use_for_key(group):
            call.key_hash = None
        member = None
        if call.session is None and now <= call.deadline and not group.runtime.closed:
            members = group.members
            if len(members) == 1:
                member = members[0]
            elif call.key_hash is not None:
                member = pick_by_key(members, call.key_hash)
            else:
                name = call.method.name
                for_stream = group.returns_stream.get(name, True)
                member = group.subset.pick((), name, for_stream) or group.policy.pick(members, name, for_stream)

        if member is not None:
            if group.tracer:
                group.tracer.chosen(call, member)
            is_unprepared = call.may_multiplex and needs_preparation(group, call, member)
            results = None if is_unprepared else await first_attempt(group, call, member, now)
            if results:
                if group.extra_slots is not None:
                    group.note_reply(call)
                _finish(group, call)
                return results[0]

        result = await SlowPath(group, call).go_on(None if call.attempts else member)
        group.note_reply(call)
        _finish(group, call)  # This is not in a finally clause, where Ctrl-C could skip it.
    except BaseException as error:
        _abandon(group, call, error)
        raise
    return result


def _has_use_for_key(group: Group) -> bool:
    """Report whether the members are different servers, each with its own state."""
    has_shared_state = group.metadata is not None and group.metadata.has_shared_state
    return group.policy.spreads_calls and not has_shared_state


def _nest(group: Group, call: Call) -> None:
    """Tie a call to the served call that makes it."""
    if group.policy.calls_nodes:
        return  # Calls to the nodes are exempt, so that a cancelled method can still release its locks.
    if outer_deadline := OUTER_DEADLINE.get():
        call.nest(group.name, outer_deadline())
    calls_replicated_object = group.metadata is not None and group.metadata.is_replicated
    call.may_be_cycle = BLOCKS_OTHER_CALLS.get() or calls_replicated_object


def _finish(group: Group, call: Call) -> None:
    if call.attempts:
        call.close_attempts()
    group.release_slots(call)
    if call.session:
        call.session.leave(call)
    if call.key is not None:
        call.key.finish()


def _abandon(group: Group, call: Call, error: BaseException) -> None:
    if call.has_raised:
        group.note_reply(call)
    elif call.maybe_ran:
        group.note_unknown_outcome(call)
    _finish(group, call)
    group.failures.count(call, error)
    for attempt in call.attempts:
        group.policy.note_failure(attempt, group.members)
        group.note_cancellation(call, attempt.member)
    _clear_own_frames(error)


def _clear_own_frames(error: BaseException) -> None:
    """Drop the locals of the client's frames that an error has left.

    Several of them refer to the error. That cycle would keep the whole traceback, and so the caller's locals, until
    the garbage collector runs.
    """
    for frame, _ in traceback.walk_tb(error.__traceback__):
        if frame.f_globals.get("__name__", "").startswith("pyro_cluster._client."):
            with contextlib.suppress(RuntimeError):  # the frame is still running
                frame.clear()
