"""The instances in a request for a class without a decorator, which Pyro writes as dicts with the key ``__class__``.

The server builds only those that hold plain data. A proxy would connect to the address that its sender has chosen.
"""

from __future__ import annotations

from typing import Any

from Pyro5 import serializers

from .._errors import SerializeError
from ._typing import OPT_OUT


def with_data_classes(data: Any, is_serpent: bool) -> Any:
    """Build each NaN, URI and standard exception in parsed data. Other instances stay dicts, for the hints to judge."""
    kind = type(data)
    if kind is list or kind is tuple:
        return kind(with_data_classes(item, is_serpent) for item in data)
    if kind is not dict:
        return data
    name = data.get("__class__")
    is_standard_exception = data.get("__exception__") and str(name).startswith(("builtins.", "Pyro5.errors."))
    is_nan = is_serpent and name == "float"
    if is_nan or is_standard_exception or name == "Pyro5.core.URI":
        return serializers.SerpentSerializer.dict_to_class(data)
    return {key: with_data_classes(item, is_serpent) for key, item in data.items()}


def check_no_instances(data: Any) -> None:
    """Raise SerializeError if data still has an instance, which the method would otherwise get as a dict."""
    if type(data) is dict and "__class__" in data:
        name = f"{data['__class__']!s:.80}"
        remedy = OPT_OUT if name.startswith("Pyro5.") else f"hint its class, or {OPT_OUT}"
        raise SerializeError(f"the server builds no instance of {name} for this parameter: {remedy}")
    if type(data) in (dict, list, tuple):
        for item in data.values() if type(data) is dict else data:
            check_no_instances(item)
