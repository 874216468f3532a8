import re
from pathlib import Path

import pyro_cluster as pc
import pytest
from Pyro5 import errors
from pyro_cluster._codec._codes import Code, code_of


@pytest.mark.parametrize("code", Code)
def test_code_and_message_are_those_of_the_manual(code):
    manual = (Path(__file__).parents[3] / "core/PROTOCOL.md").read_text()
    prefix = re.search(rf"^\| `{code.value}` \| \S+ \| `(.*?)` \|", manual, re.MULTILINE)[1]
    if code not in ("overloaded", "unavailable"):  # no server sends these without their code
        assert code_of(errors.PyroError(prefix)) == code
    assert code_of(ValueError(prefix)) is None
    reworded = errors.PyroError("other words")
    reworded._pyroErrorCode = code.value
    assert code_of(reworded) == code


def test_nodes_send_codes(local_cluster):
    with pc.connect() as cluster, pytest.raises(errors.NamingError) as raised:
        cluster.lookup("nobody")
    assert raised.value._pyroErrorCode == "unknown_name"
