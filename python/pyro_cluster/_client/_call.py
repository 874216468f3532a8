"""One call, and what is known of it after its attempts so far."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping
from typing import Any

from Pyro5.callcontext import current_context

from .._contract import Contract
from .._errors import NotExecuted, OutcomeUnknown
from ._attempt import Attempt
from ._connection import Connection, Metadata
from ._keys import Key
from ._session import Session

GET_ATTRIBUTE = "__getattr__"
SET_ATTRIBUTE = "__setattr__"
DESCRIBE = "<describe>"
"""Sends no request, and returns the metadata of an object that has the member named by the argument."""


def end_to_end(annotations: Mapping[str, bytes]) -> dict[str, bytes]:
    """Drop the annotations that are about one hop, such as the idempotency key of the call that a server is running."""
    return {key: value for key, value in annotations.items() if key[:2] != "PC" or key in ("PCTP", "PCTS")}


class Call:
    """A call. It captures the caller's context when it is made, because asyncio tasks share that of their thread."""

    wait = 0.0
    """Seconds for which the server holds a long poll."""
    attempt_timeout: float | None = None
    """Seconds that one member gets on top of that. None means as long as the member passes its probes."""
    queued = True
    """Whether the call counts against the limit of calls in flight."""

    typed = False
    """Whether the result is wanted as plain data, to be converted by type hints."""
    may_pack = True

    deadline = math.inf
    key: Key | None = None
    id = b""
    """Set if the call may run twice. The servers derive that of a call with a key."""
    maybe_ran = False
    failed_at = 0.0
    rounds = 0
    """How often all members have failed."""

    def __init__(
        self,
        method: str,
        args: tuple[Any, ...],
        kwargs: Mapping[str, Any],
        timeout: float,
        contract: Contract,
        session: Session | None = None,
    ) -> None:
        self.method = method
        self.args = args
        self.kwargs = kwargs
        self.timeout = timeout
        self.declared = contract
        self.session = session
        self.attempts: list[Attempt] = []  # those that wait for a reply
        self.name: str = args[0] if method in (GET_ATTRIBUTE, SET_ATTRIBUTE, DESCRIBE) else method
        self.correlation_id = current_context.correlation_id
        annotations = current_context.annotations
        self.annotations = end_to_end(annotations) if annotations else {}
        self.errors: dict[str, BaseException] = {}  # the last one of each member
        self._payloads: dict[object, tuple[bytes, Mapping[str, bytes]]] = {}

    @property
    def timeout_factor(self) -> int:
        """When all members were too slow, each gets twice the time."""
        return 1 << min(self.rounds, 5)

    def contract(self, metadata: Metadata) -> Contract:
        """Return the more permissive of what the caller and the server declare."""
        if self.method == GET_ATTRIBUTE:
            return Contract.READ_ONLY
        announced = metadata.contracts.get(self.name, Contract.PLAIN)
        if self.method == SET_ATTRIBUTE and announced is Contract.READ_ONLY:
            return Contract.PLAIN  # that is about reading it
        return max(announced, self.declared)

    def is_offered(self, metadata: Metadata) -> bool:
        if self.method in (GET_ATTRIBUTE, SET_ATTRIBUTE):
            return self.name in metadata.attributes
        return self.name in metadata.methods or (self.method == DESCRIBE and self.name in metadata.attributes)

    def request(self, connection: Connection, object_id: str, oneway: bool, limit: float = math.inf) -> bytes:
        """Return the message for one attempt, which ends at ``limit`` or with the call."""
        codec, may_repeat = connection.codec, self.may_pack and not oneway
        encoded = self._payloads.get(key := (object_id, codec.kind(may_repeat)))
        if encoded is None:
            encoded = self._payloads[key] = codec.dump_call(
                object_id, self.method, self.args, self.kwargs, may_repeat, self.typed
            )
        payload, added = encoded
        annotations = {**self.annotations, **added} if added else self.annotations
        limit = min(limit, self.deadline)
        if connection.metadata.heeds_deadlines and not oneway and limit != math.inf:
            milliseconds = math.ceil(1000 * (limit - time.monotonic()))
            annotations = {**annotations, "PCDL": min(max(milliseconds, 1), 0xFFFFFFFF).to_bytes(4, "big")}
        if self.id and connection.metadata.takes_call_ids:
            annotations = {**annotations, "PCCI": self.id}
        return connection.request(payload, oneway, annotations, self.correlation_id)

    def start_over(self) -> None:
        """Become a new call in serpent. The nodes answer the old idempotency key with the member's refusal."""
        for attempt in self.attempts:
            attempt.connection.close()
            attempt.member.calls.discard(self)
        self.attempts.clear()
        if self.key is not None:
            self.key.finish()
        self.key, self.may_pack = None, False
        self.annotations.pop("PCSQ", None)

    def failure(self, target: str, reason: str) -> Exception:
        """Return the exception for a call that ends without a result."""
        details = "".join(f"; {location}: {str(error) or repr(error)}" for location, error in self.errors.items())
        failure: Exception
        if self.maybe_ran:
            failure = OutcomeUnknown(f"{target}.{self.name} may have run: {reason}{details}")
        else:
            failure = NotExecuted(f"{target}.{self.name} did not run: {reason}{details}")
        failure.__cause__ = next(reversed(self.errors.values()), None)
        return failure
