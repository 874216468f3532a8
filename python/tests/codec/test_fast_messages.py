"""The fast-path messages are those that the general codec writes, and read as it reads them."""

import math
import struct

from hypothesis import given
from hypothesis import strategies as st
from Pyro5 import protocol, serializers
from pyro_cluster._codec import _annotations, _fast_messages, _packed
from pyro_cluster._codec._encoding import ClientCodec, ServerCodec
from pyro_cluster._codec._values import SERPENT
from pyro_cluster._codec._wire import Message, encode, encode_annotations

SCALARS = st.none() | st.booleans() | st.integers(-(2**63), 2**63) | st.floats(-math.inf) | st.text() | st.binary()
CALLS = st.tuples(
    st.text(), st.text(), st.lists(SCALARS, max_size=3).map(tuple), st.dictionaries(st.sampled_from("abc"), SCALARS)
)
SEQUENCES = st.integers(1, 0xFFFE)
IDS = st.binary(min_size=16, max_size=16)


@st.composite
def requests(draw):
    """A request as the fast path writes it, and as the slow path does."""
    call, sequence, milliseconds = draw(CALLS), draw(SEQUENCES), draw(st.integers(1, 2**32 - 1))
    correlation_id, call_id, may_push_back = draw(st.none() | st.uuids()), draw(st.none() | IDS), draw(st.booleans())
    further = ({_annotations.CALL_ID: call_id} if call_id else {}) | (
        {_annotations.PUSHBACK: b""} if may_push_back else {}
    )
    fast = _fast_messages.write_request(call, sequence, milliseconds, correlation_id, encode_annotations(further))

    payload, _ = ClientCodec(serializers.serializers["serpent"], direct=True).dump_call(*call)
    chunks = encode_annotations({_annotations.DEADLINE: struct.pack("!I", milliseconds)} | further)
    correlation = correlation_id.bytes if correlation_id else b""
    return fast, encode(protocol.MSG_INVOKE, 0, sequence, SERPENT, payload, chunks, correlation)


@st.composite
def damaged(draw, messages):
    data = bytearray(draw(messages))
    for _ in range(draw(st.integers(0, 2))):
        at = draw(st.integers(0, len(data) - 1))
        data[at : at + draw(st.integers(0, 1))] = draw(st.binary(max_size=2))
    return bytes(data)


def parse(received, kind):
    message = Message(received)
    assert (message.type, message.serializer_id, message.size) == (kind, SERPENT, len(received))
    assert message.flags in (0, protocol.FLAGS_CORR_ID)
    message.complete(received)
    return message


@given(requests())
def test_both_ways_write_the_same_request(pair):
    fast, slow = pair
    assert fast == slow
    assert _fast_messages.read_request(fast) is not None


@given(SEQUENCES, IDS, SCALARS)
def test_both_ways_write_the_same_reply(sequence, correlation, result):
    fast = _fast_messages.write_reply(sequence, correlation, result)
    assert fast == encode(protocol.MSG_RESULT, 0, sequence, SERPENT, _packed.pack([result], [result]), b"", correlation)
    assert _fast_messages.read_reply(fast, sequence) == [result]
    assert _fast_messages.read_reply(fast, sequence + 1) is None


def with_each_byte_changed(message):
    return [message[:at] + bytes([message[at] ^ 4]) + message[at + 1 :] for at in range(len(message))]


@given(damaged(requests().map(lambda pair: pair[0])))
def test_a_request_is_left_alone_or_read_as_the_slow_path_would(received):
    check_request(received)


@given(damaged(st.builds(_fast_messages.write_reply, st.just(1), IDS, SCALARS)))
def test_a_reply_is_left_alone_or_read_as_the_slow_path_would(received):
    check_reply(received)


def test_no_byte_is_overlooked():
    request = _fast_messages.write_request(
        ("shop", "add", (1,), {}), 1, 500, None, _fast_messages.CALL_ID + bytes(16) + _fast_messages.PUSHBACK
    )
    for received in with_each_byte_changed(request):
        check_request(received)
    for received in with_each_byte_changed(_fast_messages.write_reply(1, bytes(16), 3)):
        check_reply(received)


def annotated_request(annotations):
    own = {_annotations.DEADLINE: struct.pack("!I", 500), _annotations.PUSHBACK: b""}
    payload = _packed.pack_simple(("shop", "add", (1,), {}))
    return encode(protocol.MSG_INVOKE, 0, 1, SERPENT, payload, encode_annotations(annotations | own))


def test_only_end_to_end_annotations_may_precede_the_deadline():
    request = annotated_request({_annotations.TRACE_PARENT: b"trace", "USER": b""})
    assert _fast_messages.read_request(request) is not None
    for received in request, *with_each_byte_changed(request):
        check_request(received)
    assert _fast_messages.read_request(annotated_request({"USER": b"", _annotations.UNSET_FIELDS: b""})) is None


def test_only_a_typed_server_leaves_arguments_packed():
    request = annotated_request({_annotations.FINGERPRINTS: b"1234"})
    assert _fast_messages.read_request(request) == _fast_messages.read_request(annotated_request({}))
    *_, annotations, (_, _, (argument,), _) = _fast_messages.read_request(request, typed=True)
    assert (annotations, argument.fingerprint, _packed.expand(argument)) == ({}, b"1234", 1)


def test_a_typed_reply_is_written_and_read_as_the_slow_path_would():
    reply = _fast_messages.write_reply(1, bytes(16), _packed.Packed(_packed.pack_simple({"x": 1}), b"1234"))
    chunks = encode_annotations({_annotations.FINGERPRINTS: b"1234"})
    assert reply == encode(protocol.MSG_RESULT, 0, 1, SERPENT, _packed.pack_simple([{"x": 1}]), chunks, bytes(16))
    assert _fast_messages.read_typed_reply(reply, 1) is not None

    codec = ClientCodec(serializers.serializers["serpent"], direct=True)
    beginnings = [reply[:size] for size in range(len(reply))]
    for received in reply, reply + b"x", *beginnings, *with_each_byte_changed(reply):
        for result in _fast_messages.read_typed_reply(received, 1) or ():
            message = parse(received, protocol.MSG_RESULT)
            wanted = codec.load_result(message, typed=True)
            assert (message.seq, message.annotations) == (1, {})
            assert (result.data, result.fingerprint) == (wanted.data, wanted.fingerprint)


def check_request(received):
    if (request := _fast_messages.read_request(received)) is None:
        return
    message = parse(received, protocol.MSG_INVOKE)
    annotations = {key: bytes(value) for key, value in message.annotations.items()}
    target, method, args, kwargs = _packed.unpack(message.data)
    wanted = (
        message.seq,
        message.corr_id if message.flags else b"",
        int.from_bytes(annotations.pop(_annotations.DEADLINE), "big"),
        annotations.pop(_annotations.CALL_ID, b""),
        annotations.pop(_annotations.PUSHBACK, None) is not None,
        annotations,
        (target, method, tuple(args), kwargs),
    )
    *head, views, call = request
    end_to_end = {key: bytes(view) for key, view in views.items()}
    assert repr((*head, end_to_end, call)) == repr(wanted)
    assert all(map(_annotations.is_end_to_end, end_to_end))


def check_reply(received):
    if (results := _fast_messages.read_reply(received, 1)) is None:
        return
    message = parse(received, protocol.MSG_RESULT)
    assert (message.seq, message.annotations, repr(results)) == (1, {}, repr(_packed.unpack(message.data)))


@st.composite
def relayed_requests(draw):
    codec = ClientCodec(serializers.serializers["serpent"], relayed=True)
    codec.member_packs = True
    _, _, args, kwargs = draw(CALLS)
    payload, added = codec.dump_call("till", "add", args, kwargs, may_repeat=True)
    chunks = encode_annotations({**added, _annotations.CALLER: b"Ljoe", _annotations.CALL_ID: draw(IDS)})
    return encode(protocol.MSG_INVOKE, 0, draw(SEQUENCES), SERPENT, payload, chunks, draw(st.just(b"") | IDS))


@given(relayed_requests(), st.binary())
def test_a_relayed_request_is_found_in_its_batch(request_bytes, following):
    assert _fast_messages.split_first(request_bytes + following) == (request_bytes, following)
    assert _fast_messages.read_relayed_request(request_bytes, typed=False) is not None


@given(damaged(relayed_requests()))
def test_a_relayed_request_is_left_alone_or_read_as_the_slow_path_would(received):
    if fast := _fast_messages.read_relayed_request(received, typed=False):
        sequence, _, _, call_id, _, annotations, call = fast
        message = parse(received, protocol.MSG_INVOKE)
        codec = ServerCodec(serializers.serializers["serpent"], message.annotations, packs=True, typed=False)
        assert repr(call) == repr(codec.loadsCall(message.data))
        assert sequence == message.seq
        assert annotations | {_annotations.CALL_ID: call_id} == message.annotations


@given(st.binary(), st.sampled_from([{}, {_annotations.FINGERPRINTS: b"1234"}]))
def test_only_the_mark_of_the_leader_is_removed(payload, others):
    def reply(annotations):
        return encode(protocol.MSG_RESULT, 0, 1, SERPENT, payload, encode_annotations(annotations), bytes(16))

    assert _fast_messages.without_leader_mark(reply(others | {_annotations.IS_LEADER: b""})) == reply(others)
    assert _fast_messages.without_leader_mark(reply(others)) is None
