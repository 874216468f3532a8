"""The server's fast path, which answers a small call of a method, from this package's client or through the leader.

A small call has no hot spot, and its time depends on how much code it runs. So the fast path skips all of
the dispatcher's steps that cannot apply to such a call. It leaves other requests untouched, and has the dispatcher
reply to every failure. It also answers the request for the delta, with which the leader ends a batch of writes.
"""

from __future__ import annotations

import contextvars
import time
import uuid

from Pyro5.callcontext import current_context
from Pyro5.protocol import FLAGS_CORR_ID
from Pyro5.serializers import serializers_by_id

from .._client._call import BLOCKS_OTHER_CALLS
from .._codec import _fast_messages
from .._codec._encoding import ServerCodec
from .._codec._large import Pieces
from .._codec._notes import Notes
from .._codec._values import MARSHAL, SERPENT
from .._codec._wire import Message
from .._io._ids import as_uuid, fresh_uuid
from ._connection import FIRST_READ, Connection
from ._context import CURRENT
from ._dispatch import Dispatcher
from ._encoder import Encoder
from ._request import begin, enter
from ._stats import OK, SLOW, STATS


def is_possible(dispatcher: Dispatcher, connection: Connection, max_request_bytes: int | None) -> bool:
    """Report whether a connection can use the fast path, which does not check ``max_request_bytes``."""
    is_own_client = connection.is_ours and connection.packs
    takes_any_size = max_request_bytes is None or max_request_bytes >= FIRST_READ
    return is_own_client and takes_any_size and bool(dispatcher.fast_methods)


class FastPath:
    """Answers the fast-path requests of one connection."""

    def __init__(self, dispatcher: Dispatcher, connection: Connection) -> None:
        self._dispatcher = dispatcher
        self._connection = connection
        self._is_typed = bool(dispatcher.typing)
        self._is_leader = connection.credentials is not None
        self._read = _fast_messages.read_relayed_request if self._is_leader else _fast_messages.read_request
        self._codec = ServerCodec.for_packed_call(serializers_by_id[SERPENT], dispatcher.typing)
        self._encoder = dispatcher.encoder(self._codec, connection)
        delta_codec = ServerCodec(serializers_by_id[MARSHAL], {}, connection.packs, dispatcher.typing)
        self._delta_encoder = dispatcher.encoder(delta_codec, connection)
        self._served_context = contextvars.Context()
        self._served_context.run(BLOCKS_OTHER_CALLS.set, dispatcher.limits_concurrency)
        self._get_state = dispatcher.builtin(_fast_messages.GET_STATE)

    def answer_while_eligible(self) -> None:
        """Answer requests until one needs the slow path, and leave that request in the connection's buffer."""
        if self._is_leader:
            self._answer_batches()
            return
        connection = self._connection
        while not connection.unread:
            # The client is still busy with the last reply, so these preparations do not delay it.
            own_id, own_uuid = fresh_uuid()
            context = self._served_context.copy()

            received = connection.receive(FIRST_READ)
            if not self._answer(connection, self._encoder, received, own_id, own_uuid, context):
                connection.unread = received
                return

    def _answer_batches(self) -> None:
        """Like ``answer_while_eligible``, for the leader, which sends many requests at once."""
        connection = self._connection
        while True:
            unread = connection.unread or connection.receive(FIRST_READ)
            received, connection.unread = _fast_messages.split_first(unread)
            if received.startswith(_fast_messages.DELTA_REQUEST_START):
                is_answered = self._answer_delta(received)
            else:
                context = self._served_context.copy()
                is_answered = self._answer(connection, self._encoder, received, *fresh_uuid(), context)
            if not is_answered:
                connection.unread = unread
                return

    def _answer_delta(self, received: bytes) -> bool:
        """Answer the bytes if they are a request for the delta, and report whether they were."""
        connection, dispatcher, encoder = self._connection, self._dispatcher, self._delta_encoder
        request = _fast_messages.read_delta_request(received, dispatcher.name)
        if request is None or self._get_state is None or dispatcher.activity.is_draining:
            return False

        call, context = enter(connection, request), contextvars.Context()
        call._member = None
        context.run(CURRENT.set, call)
        connection.idle_since, connection.owes_reply = None, True
        dispatcher.activity.begin()
        try:
            try:
                change = context.run(self._get_state)
                member = _fast_messages.GET_STATE
                reply = context.run(dispatcher.reply, connection, request, context, encoder, member, change)
            except Exception as error:  # noqa: BLE001 - the leader gets it
                _, reply = context.run(dispatcher.reply_to_error, request, encoder, call, error)
            call._has_ended = True
            connection.send_reply(reply)
        finally:
            connection.idle_since = dispatcher.activity.end()
        return True

    def answer_on(self, lane: Connection) -> bool:
        """Answer the request of a lane if it is eligible, and report whether it was. Threads may do this at once."""
        if len(lane.unread) > FIRST_READ:
            return False
        encoder = self._dispatcher.encoder(self._codec, lane)
        return self._answer(lane, encoder, lane.unread, *fresh_uuid(), self._served_context.copy())

    def _answer(
        self,
        connection: Connection,
        encoder: Encoder,
        received: bytes,
        own_id: bytes,
        correlation_id: uuid.UUID,
        context: contextvars.Context,
    ) -> bool:
        """Answer the bytes if they are a fast-path request, and report whether they were."""
        dispatcher = self._dispatcher
        request = self._read(received, self._is_typed)
        if request is None or dispatcher.activity.is_draining:
            return False
        sequence, correlation, milliseconds, call_id, may_push_back, annotations, requested = request
        target, member, args, kwargs = requested
        if member not in dispatcher.fast_methods or target != dispatcher.name:
            return False

        if correlation:
            flags, correlation_id = FLAGS_CORR_ID, as_uuid(correlation)
        else:
            flags, correlation = 0, own_id
        timeout, call_id = milliseconds / 1000, call_id or own_id
        call = begin(connection, sequence, flags, SERPENT, correlation_id, annotations, timeout, call_id, may_push_back)
        if dispatcher.guard and not dispatcher.guard.allows(call._identity, member):
            return False

        call._member, call._permitted, call._encoder = member, True, encoder
        if self._is_leader:
            call._reads = member in dispatcher.reads
        context.run(CURRENT.set, call)

        notes = Notes() if type(args) is _fast_messages.WithPacked else None
        _, operation = dispatcher.interface.operation(member, args, kwargs, notes, dispatcher.is_intercepted)
        connection.idle_since, connection.owes_reply = None, True
        dispatcher.activity.begin()
        try:
            outcome = OK
            reply: bytes | Pieces | None
            try:
                result = context.run(dispatcher.execute, call, member, operation, args, kwargs, connection)
                values = current_context.__dict__
                has_changed_context = values["response_annotations"] or values["correlation_id"] is not correlation_id
                reply = None if has_changed_context else _fast_messages.write_reply(sequence, correlation, result)
                if reply is None:
                    reply = context.run(
                        dispatcher.reply, connection, Message(received), context, encoder, member, result
                    )
            except Exception as error:  # noqa: BLE001 - the caller gets it
                outcome, reply = context.run(dispatcher.reply_to_error, Message(received), encoder, call, error)

            ended = time.monotonic()
            seconds = ended - call._began
            if outcome is OK and seconds <= SLOW and ended <= call._deadline and not call._is_stream:
                call._has_ended = True
                STATS.count_later(dispatcher.totals, target, member, seconds, len(received), len(reply))
            else:
                dispatcher.count(call, outcome, len(received), len(reply), connection)
            connection.send_reply(reply)
        finally:
            connection.idle_since = dispatcher.activity.end()
        return True
