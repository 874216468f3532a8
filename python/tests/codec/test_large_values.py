"""Large arrays and bytes arrive unchanged, and with few copies."""

import contextlib
import dataclasses
import random
import tracemalloc
import uuid
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import Pyro5.api
import pyro_cluster as pc
import pytest
from numpy.typing import NDArray
from pyro_cluster._codec._large import MessageBuffer, Pieces
from runtimes import Blocking, loop_in_thread
from waiting import WAIT_TIMEOUT, wait_until

MEBIBYTE = 1 << 20
NUMBERS = np.arange(120_000)
ARRAYS = {
    "just large enough": NUMBERS.astype("f4"),
    "more than a socket takes": np.arange(2 * MEBIBYTE),
    "three dimensions": NUMBERS.reshape(30, 40, 100),
    "Fortran order": NUMBERS.reshape(300, 400).T,
    "strided": NUMBERS[::-2],
    "big-endian": NUMBERS.astype(">f8"),
    "read-only": np.frombuffer(NUMBERS.tobytes(), NUMBERS.dtype),
    "times": NUMBERS.astype("M8[ns]"),
    "texts": NUMBERS.astype("U7"),
    "complex": NUMBERS * 1j,
}


@dataclasses.dataclass
class Sample:
    pixels: np.ndarray


def is_usable(array):
    return bool(array.flags.writeable and array.flags.aligned and type(array) is np.ndarray)


@pc.typed
class Arrays:
    def __init__(self):
        self.kept, self.told = np.zeros(MEBIBYTE), []

    def echo(self, array: np.ndarray) -> np.ndarray:
        assert is_usable(array)
        return array

    async def add(self, before: str, left: np.ndarray, right: np.ndarray, after: int) -> np.ndarray:
        return left + right + len(before) + after

    def floats(self, array: NDArray[np.float64]) -> str:
        return array.dtype.name

    def sample(self, sample: Sample) -> Sample:
        assert is_usable(sample.pixels)
        return sample

    def data(self, data: bytes) -> bytes:
        assert type(data) is bytes
        return data

    def increment(self) -> np.ndarray:
        self.kept += 1
        return self.kept

    @Pyro5.api.oneway
    def tell(self, array: np.ndarray) -> None:
        self.told.append(array)


@pytest.fixture(scope="module")
def served(shared_cluster):
    name, arrays = f"arrays{uuid.uuid4().hex}", Arrays()
    with pc.Server(name, arrays, cluster=shared_cluster.address, max_concurrency=1, drain_timeout=0):
        yield name, arrays


@pytest.fixture(params=["blocking", "asyncio", "multiplexing"])
def proxy(request, shared_cluster, served):
    with contextlib.ExitStack() as stack:
        connect, options = pc.connect, {}
        if request.param != "blocking":
            connect = Blocking(stack.enter_context(loop_in_thread()), pc.aio.connect)
            options = {"multiplex": request.param == "multiplexing"}
        cluster = stack.enter_context(connect(shared_cluster.address, timeout=WAIT_TIMEOUT, **options))
        yield cluster.proxy(served[0], Arrays)


def assert_same(arrived, sent):
    assert is_usable(arrived)
    assert arrived.dtype == sent.dtype
    assert np.array_equal(arrived, sent)


def test_arrays_arrive_unchanged_writable_and_aligned(proxy):
    for array in ARRAYS.values():
        assert_same(proxy.echo(array), array)
        assert_same(proxy.sample(Sample(array)).pixels, array)


def test_large_and_small_arguments_keep_their_places(proxy):
    assert_same(proxy.add("ab", NUMBERS, 2 * NUMBERS, 3), 3 * NUMBERS + 5)
    assert_same(proxy.add("ab", after=3, right=NUMBERS, left=NUMBERS[:1]), NUMBERS + 5)


def test_the_hint_still_checks_the_type_of_a_large_array(proxy):
    assert proxy.floats(NUMBERS.astype("f4")) == "float64"
    with pytest.raises(pc.InvalidArgument, match="Cannot cast"):
        proxy.floats(NUMBERS * 1j)


@pytest.mark.parametrize("size", [20_000, 300_000, 12 * MEBIBYTE])
def test_bytes_arrive_as_bytes(proxy, size):
    data = random.Random(size).randbytes(size)
    for _ in range(2):  # The second call begins on the fast path.
        arrived = proxy.data(data)
        assert type(arrived) is bytes
        assert arrived == data


def test_a_large_array_in_a_one_way_call(proxy, served):
    array = ARRAYS["more than a socket takes"]
    proxy.tell(array)
    assert_same(wait_until(lambda: served[1].told).pop(), array)


def test_compression_and_the_size_limit_apply_to_a_large_array(proxy, monkeypatch):
    monkeypatch.setattr(Pyro5.config, "COMPRESSION", True)
    assert_same(proxy.echo(NUMBERS), NUMBERS)
    monkeypatch.setattr(Pyro5.config, "COMPRESSION", False)
    monkeypatch.setattr(Pyro5.config, "MAX_MESSAGE_SIZE", NUMBERS.nbytes)
    with pytest.raises(Pyro5.errors.ProtocolError, match="too large"):
        proxy.echo(NUMBERS)


def test_a_caller_without_hints_gets_the_plain_data(shared_cluster, served):
    plain = {"dtype": NUMBERS.dtype.str, "shape": [len(NUMBERS)], "data": NUMBERS.tobytes()}
    with pc.connect(shared_cluster.address, timeout=WAIT_TIMEOUT) as cluster:
        assert cluster.proxy(served[0]).echo(plain) == plain


def test_a_result_is_copied_before_the_next_call_can_change_it(proxy):
    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(lambda _: proxy.increment(), range(8)))
    assert all(result.min() == result.max() for result in results)
    assert len({result[0] for result in results}) == 8


def test_an_echo_keeps_few_copies_in_memory(proxy):
    array = ARRAYS["more than a socket takes"]
    proxy.echo(array)
    tracemalloc.start()
    try:
        proxy.echo(array)
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 6.5 * array.nbytes  # Both ends are in this process.


@pytest.mark.parametrize("seed", range(20))
def test_pieces_are_sent_and_collected_in_order(seed):
    rng = random.Random(seed)
    parts = [rng.randbytes(rng.choice([0, 1, 40, 300_000])) for _ in range(rng.randrange(1, 8))]
    message, pieces = b"".join(parts), Pieces(parts)
    assert (len(pieces), bytes(pieces)) == (len(message), message)

    following = rng.choice([b"", b"the next message"])
    buffer = MessageBuffer(len(message))
    for piece in *pieces.pieces, following:
        buffer.add(piece)
    assert (buffer.missing, buffer.received()) == (-len(following), message + following)


def test_a_header_alone_reserves_no_memory():
    tracemalloc.start()
    try:
        MessageBuffer(1 << 30).add(bytes(40))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak < 100 * MEBIBYTE
