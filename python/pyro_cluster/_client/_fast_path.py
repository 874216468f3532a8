"""The fast path: a first attempt on an idle connection to this package's server or replica, which soon returns.

A small call has no hot spot, and its time depends on how much code it runs. So the fast path skips the slow path's
checks that cannot apply to such a call. It leaves all failures to the slow path.
"""

from __future__ import annotations

import time
from typing import Any

from Pyro5.callcontext import current_context

from .._codec import _fast_messages
from .._codec._large import Pieces
from .._codec._wire import MAX_MULTIPLEXED_REQUEST
from ._attempt import Attempt
from ._call import Call
from ._connection import Connection
from ._group import Group
from ._member import TRANSPORT_ERRORS, Member
from ._route import Route

_MAX_SECONDS = 4_000_000  # A longer timeout, in milliseconds, might not fit into the deadline annotation.


async def first_attempt(group: Group, call: Call, member: Member, now: float) -> list[Any] | None:
    """Return a list with the result, or None if the slow path has to go on.

    The call then has an open attempt if its request was sent, and otherwise none.
    """
    connection = member.take_ready(now, not call.may_multiplex)
    if connection is None:
        return None
    route: Route | None = connection.metadata.derived.get(call.method)
    seconds_left = call.deadline - now
    if route is None or not route.allows_fast_path or not 0 < seconds_left < _MAX_SECONDS:
        member.release(connection)
        return None
    try:
        request = _request(group, call, member, connection, route, seconds_left)
    except BaseException:
        member.release(connection)
        raise
    if len(request) > MAX_MULTIPLEXED_REQUEST:
        call.needs_plain = True
        if connection.is_lane:
            member.release(connection)
            return None

    if group.tracer:
        group.tracer.sent(call, member, expects_reply=True)
    results = None
    try:
        is_sent = connection.begin(request)
        # The server is busy with the request, so this does not delay the call.
        member.calls.add(call)
        group.metadata = connection.metadata
        if is_sent:
            until = now + call.first_wait if seconds_left > call.first_wait else call.deadline
            received = await connection.stream.receive(until)
            ended = time.monotonic()
            if len(received) > MAX_MULTIPLEXED_REQUEST:  # A lane joins the pieces that have arrived.
                call.has_bulky_reply = True
            results = connection.take_fast_reply(received, ended, call.typed)
    except TRANSPORT_ERRORS as error:
        _leave_open(call, member, connection, route, now).note_error(error)
        return None
    except BaseException:
        _leave_open(call, member, connection, route, now)  # The end of the call then closes the connection.
        raise
    if results is None:
        _leave_open(call, member, connection, route, now)
        return None

    if connection.is_at_leader:
        group.policy.note_answer_of_leader(member)
    member.answered_at = ended
    member.calls.discard(call)
    member.release(connection)
    group.policy.note_result(member, now)
    member.failures.end_streak(call.method.name)
    group.slots.admission.observe(call.method.name, ended - now, ended)
    if member.ejected:
        member.readmit()
    current_context.response_annotations = {}
    if group.tracer:
        group.tracer.ended(call, member, "ok")
    return results


def _leave_open(call: Call, member: Member, connection: Connection, route: Route, sent: float) -> Attempt:
    attempt = Attempt(member, connection, route.repeatable, sent, call.deadline)
    call.add_attempt(attempt, route.may_be_hedged)
    return attempt


def _request(
    group: Group, call: Call, member: Member, connection: Connection, route: Route, seconds_left: float
) -> bytes | Pieces:
    if route.contract:
        route.identify(call, group.keys)
    if connection.metadata.is_replicated:
        return route.request(call, connection, call.deadline)

    annotations = _fast_messages.CALL_ID + call.id if call.id else b""
    may_push_back = route.offers_pushback and call.key_hash is None and group.has_alternative_to(member)
    if may_push_back:
        annotations += _fast_messages.PUSHBACK
    request = not call.annotations and _fast_messages.write_request(
        (member.object_id, call.method.request, call.args, call.kwargs),
        connection.next_sequence(),
        int(1000 * seconds_left) + 1,
        call.correlation_id,
        annotations,
    )
    return request or route.request(call, connection, call.deadline, may_push_back)
