"""Tools can evaluate the type hints of the public functions and methods."""

import inspect
import typing

import pyro_cluster as pc
import pytest
from pyro_cluster import testing


@pytest.mark.parametrize("module", [pc, pc.aio, testing])
def test_hints_can_be_evaluated(module):
    public = [getattr(module, name) for name in module.__all__]
    methods = [member for each in public if inspect.isclass(each) for _, member in inspect.getmembers(each)]
    hints = [typing.get_type_hints(each) for each in public + methods if inspect.isfunction(each)]
    assert any(hints)
