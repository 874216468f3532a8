"""The quick reader of serpent agrees with serpent itself, or leaves the text to it."""

import random

import pytest
import serpent
from pyro_cluster._codec import _serpent_json

PIECES = ["a", "'", '"', "\\", "\n", "\0", "é", "😀", "\ud83d", "\ude00", "True", "None", "null", "(", "{", ",", " "]
SCALARS = [None, True, False, 0, -7, 2**70, 0.1, -0.0, 1e16, 5e-324, float("inf"), float("-inf")]
OTHERS = [(), (1,), {1}, {1: 2}, b"ab", 1j]
DAMAGE = [bytes([each]) for each in b"'\"\\[]{}(),:e-.0 \n#b\xff"] + [b"", b"null", b"NaN", b"'''"]


def text(rng):
    return "".join(rng.choices(PIECES, k=rng.randrange(4)))


def container(rng, leaves, depth=3):
    def item():
        if depth and rng.random() < 0.3:
            return container(rng, leaves, depth - 1)
        return rng.choice([text(rng), rng.choice(leaves)])

    items = [item() for _ in range(rng.randrange(4))]
    return rng.choice([items, {text(rng): each for each in items}])


def padded(value):
    """Add so much other data that the escapes in the value are few."""
    return [value, [0] * (4 + 2 * len(serpent.dumps(value)))]


def test_data_with_the_types_of_json_is_read():
    rng = random.Random(1)
    for _ in range(300):
        payload = serpent.dumps(padded(container(rng, SCALARS)))
        assert ascii(_serpent_json.parse(payload)) == ascii(serpent.loads(payload))


@pytest.mark.filterwarnings("ignore::SyntaxWarning")
def test_other_data_and_damaged_text_are_never_misread():
    rng, read = random.Random(2), 0
    for _ in range(1000):
        payload = bytearray(serpent.dumps(padded(container(rng, SCALARS + OTHERS)), bytes_repr=True))
        for _ in range(rng.randrange(3)):
            at = rng.randrange(payload.index(b"\n") + 1, len(payload) // 5 + 20)
            payload[at : at + rng.randrange(2)] = rng.choice(DAMAGE)
        if (value := _serpent_json.parse(bytes(payload))) is not None:
            read += 1
            assert ascii(value) == ascii(serpent.loads(payload))
    assert read > 150
