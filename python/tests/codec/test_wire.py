"""Our messages against Pyro5's."""

import contextlib
import random
import uuid

import Pyro5
import pytest
from Pyro5 import protocol
from Pyro5.api import current_context
from Pyro5.errors import ProtocolError
from pyro_cluster._codec._wire import HEADER_SIZE, Message, encode, encode_annotations


@pytest.mark.parametrize("compression", [False, True])
def test_messages_are_those_of_pyro5(monkeypatch, compression):
    monkeypatch.setattr(Pyro5.config, "COMPRESSION", compression)
    rng = random.Random(1)
    for _ in range(500):
        correlation = rng.randbytes(rng.choice([0, 16]))
        monkeypatch.setattr(current_context, "correlation_id", uuid.UUID(bytes=correlation) if correlation else None)
        annotations = {f"KEY{i}": rng.randbytes(rng.randrange(9)) for i in range(rng.randrange(4))}
        payload, seq = rng.randbytes(rng.randrange(200)), rng.randrange(1 << 16)
        fields = protocol.MSG_INVOKE, rng.choice([0, 1, 4, 8]), seq, rng.randrange(5), payload, annotations

        data = encode(*fields[:-1], encode_annotations(annotations), correlation)
        assert data == protocol.SendingMessage(*fields).data
        message = Message(data)
        message.complete(data + b"the next message")
        assert (message.seq, message.size, message.data, message.annotations) == (seq, len(data), payload, annotations)

        damaged = bytearray(data)
        damaged[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
        with contextlib.suppress(ProtocolError):
            message = Message(damaged)
            message.complete(damaged)
            assert sum(8 + len(value) for value in message.annotations.values()) <= message.size - HEADER_SIZE
