"""Our reader of marshal data. Python's own reader is the oracle for valid data, and never gets any other."""

import marshal
import random
import struct
import sys

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyro_cluster._codec._marshal import MAX_DEPTH, parse

SCALARS = st.one_of(
    st.sampled_from([None, True, False, Ellipsis, StopIteration]),
    st.integers(),
    st.integers(-(2**400), 2**400),
    st.floats(),
    st.complex_numbers(),
    st.binary(),
    st.text(st.characters(exclude_categories=())),  # with lone surrogates
    st.text("abc", max_size=3).map(sys.intern),
    st.sampled_from(["x" * 300, sys.intern("y" * 300), sys.intern("é")]),
)
KEYS = st.recursive(SCALARS, lambda inner: st.lists(inner).map(tuple) | st.frozensets(inner), max_leaves=4)


def containers_of(inner):
    return st.one_of(
        st.lists(inner),
        st.lists(inner).map(tuple),
        st.dictionaries(KEYS, inner),
        st.sets(KEYS),
        inner.map(lambda shared: [shared, {"again": shared}]),
        SCALARS.map(lambda shared: (shared,) * 300),
    )


VALUES = st.recursive(SCALARS, containers_of, max_leaves=10)
VERSIONS = range(marshal.version + 1)


def describe(value, seen):
    """Return a value's types, its exact numbers, and which of its lists, dicts and sets are the same object."""
    kind = type(value)
    if kind in (list, dict, set):
        if id(value) in seen:
            return "same as", seen[id(value)]
        seen[id(value)] = len(seen)
    if kind in (list, tuple):
        return kind, [describe(item, seen) for item in value]
    if kind is dict:
        return kind, [(describe(key, seen), describe(item, seen)) for key, item in value.items()]
    if kind in (set, frozenset):
        return kind, sorted(repr(describe(item, seen)) for item in value)
    return kind, repr(value)


def assert_read_alike(data):
    assert describe(parse(data), {}) == describe(marshal.loads(data), {})


@given(VALUES)
def test_valid_data_is_read_as_marshal_reads_it(value):
    for version in VERSIONS:
        assert_read_alike(marshal.dumps(value, version))


def test_formats_that_this_python_may_not_write():
    assert parse(b"I" + struct.pack("<q", -(2**40))) == -(2**40)
    assert parse(b":i\x01\0\0\0NT") == slice(1, None, True)


def test_frozendict():
    shared = frozendict(calls=[5])
    value = {"limits": shared, "again": shared, frozendict({1: 2}): frozendict()}
    read = parse(marshal.dumps(value))
    assert read == value
    assert type(read["limits"]) is frozendict
    assert read["again"] is read["limits"]


def test_frozendict_within_itself_is_refused():
    with pytest.raises(ValueError, match="within itself"):
        parse(b"\xfdNr\0\0\0\0" + b"0")


@pytest.mark.parametrize("buffer", [bytes, bytearray, memoryview])
def test_any_buffer_is_read_and_trailing_bytes_are_ignored(buffer):
    assert_read_alike(buffer(marshal.dumps([b"a", "b"]) + b"rest"))


def test_list_or_dict_may_contain_itself():
    items, table = [], {}
    items += [items, table, (items,)]
    table["table"] = table
    assert_read_alike(marshal.dumps(items))


def test_many_references_to_one_large_value_are_accepted():
    text = "x" * 1_000_000
    assert parse(marshal.dumps([text] * 100)) == [text] * 100


def test_code_is_refused():
    with pytest.raises(ValueError, match="code objects"):
        parse(marshal.dumps([compile("1", "file", "eval")]))


def test_depth_is_limited():
    def nested(depth):
        return b"[\x01\0\0\0" * depth + b"N"

    value, depth = parse(nested(MAX_DEPTH)), 0
    while value is not None:
        value, depth = value[0], depth + 1
    assert depth == MAX_DEPTH
    with pytest.raises(ValueError, match="nested deeper"):
        parse(nested(MAX_DEPTH + 1))


def test_depth_is_limited_through_references():
    chain = [()]
    for _ in range(MAX_DEPTH - 2):
        chain.append((chain[-1],))
    assert len(parse(marshal.dumps(chain))) == len(chain)
    chain.append((chain[-1],))
    with pytest.raises(ValueError, match="nested deeper"):
        parse(marshal.dumps(chain))


def doubled(value, times):
    for _ in range(times):
        value = [value, value]
    return value


def test_expansion_of_references_is_limited():
    parse(marshal.dumps(doubled(1, 22)))
    with_cycle = [doubled(1, 15)]
    with_cycle.append(with_cycle)
    nested_frozensets = doubled(frozenset([frozenset(range(100))]), 20)
    for value in doubled(1, 25), nested_frozensets, with_cycle:
        with pytest.raises(ValueError, match="references expand"):
            parse(marshal.dumps(value))


@pytest.mark.parametrize(
    "shared", ["x" * 200_000, bytes(200_000), frozenset(range(2000))], ids=["str", "bytes", "frozenset"]
)
def test_shared_immutable_value_counts_in_full_only_if_strict(shared):
    data = marshal.dumps([shared] * 12_000)
    rows = parse(data)
    assert rows[0] == shared
    assert [id(row) for row in rows] == [id(rows[0])] * 12_000
    with pytest.raises(ValueError, match="references expand"):
        parse(data, strict=True)


def test_tuple_within_itself_is_refused():
    outer = ([],)
    outer[0].append(outer)
    with pytest.raises(ValueError, match="from within itself"):
        parse(marshal.dumps(outer))


def samples():
    shared = [1.5, 2j, -(2**70), b"bytes", "text", "é"]
    value = ("object", "method", [shared, shared], {"set": {1, (2, None)}, frozenset([3]): True})
    return [marshal.dumps(value, version) for version in VERSIONS]


def test_truncated_data_is_refused():
    for data in samples():
        for length in range(len(data)):
            with pytest.raises(ValueError, match="ends too early"):
                parse(data[:length])


def test_damaged_data_is_read_or_refused():
    chance, refusals = random.Random(1), []
    for data in samples() * 1000:
        damaged = bytearray(data)
        for _ in range(chance.randint(1, 4)):
            damaged[chance.randrange(len(data))] = chance.choice([chance.randrange(256), chance.choice(data)])
        try:
            parse(damaged)
        except ValueError as error:
            refusals.append(str(error))
    assert refusals
    assert all(text.startswith("bad marshal data at offset") for text in refusals)
