import random

import pytest
from Pyro5.errors import ProtocolError
from pyro_cluster._codec._event_wire import Reader, sized, uvarint


def test_values_round_trip_and_truncation_is_an_error():
    rng = random.Random(1)
    for _ in range(200):
        number, data = rng.getrandbits(rng.randint(1, 64)), rng.randbytes(rng.randrange(300))
        encoded = uvarint(number) + sized(data)
        reader = Reader(encoded)
        assert (reader.uvarint(), reader.sized(), bool(reader)) == (number, data, False)
        cut = Reader(encoded[: rng.randrange(len(encoded))])
        with pytest.raises(ProtocolError):
            cut.uvarint()
            cut.sized()
