"""Which calls may be sent again when their reply is lost."""

from __future__ import annotations

import enum
import inspect
import re
from collections.abc import Callable
from typing import Any

_MARK = "_pyro_cluster_contract"


class Contract(enum.IntEnum):
    """What a method promises, with its number in the annotation CONTRACTS. All but PLAIN may be repeated."""

    PLAIN = 0
    IDEMPOTENT = 1
    READ_ONLY = 2
    NUMBERED = 4  # the servers deduplicate calls by their idempotency key


def read_only[F: Callable[..., Any]](method: F) -> F:
    """Declare that a method changes nothing, so that a call whose reply is lost is sent again.

    The caller then sees a result where it would otherwise get `OutcomeUnknown`. A replicated object also runs such a
    method without a commit, and fails a call that changes the object.

    Put the mark on the served class. In the class that a client passes to `Cluster.proxy`, it counts only for stock
    Pyro5 servers. All members of a group must have the same marks. `docs/guide/failures.md` is the guide.

    Args:
        method: A plain or `async` method, a static method or a class method. A property needs no mark, because reading
            one is always retried.

    Returns:
        The same method.

    Raises:
        TypeError: `method` is a class, a property, or something else that is no method.

    Example:
        ```python
        class Bank:
            @pc.read_only
            def balance(self, name: str) -> int:
                return self.accounts.get(name, 0)
        ```
    """
    return _mark(method, Contract.READ_ONLY)


def idempotent[F: Callable[..., Any]](method: F) -> F:
    """Declare that running a method twice does no harm, so that a call whose reply is lost is sent again.

    The repetition may run on another member, and may arrive after the calls of other clients. So a plain setter is
    idempotent only if one client at a time writes there. To make another method idempotent, deduplicate its effects by
    the call id, `current_call().id`.

    Put the mark on the served class. In the class that a client passes to `Cluster.proxy`, it counts only for stock
    Pyro5 servers. All members of a group must have the same marks. `docs/guide/failures.md` is the guide.

    Args:
        method: A plain or `async` method, a static method or a class method.

    Returns:
        The same method.

    Raises:
        TypeError: `method` is a class, a property, or something else that is no method.

    Example:
        ```python
        class Shop:
            @pc.idempotent
            def order(self, item: str) -> None:
                # The stock ignores a key that it has seen.
                self.stock.reserve(item, key=pc.current_call().id)
        ```
    """
    return _mark(method, Contract.IDEMPOTENT)


def _mark[F: Callable[..., Any]](method: F, contract: Contract) -> F:
    function = getattr(method, "__func__", method)  # staticmethod, classmethod
    if not callable(function) or inspect.isclass(function):
        raise TypeError(f"@{contract.name.lower()} is for methods, not for {method!r}")
    setattr(function, _MARK, contract)
    return method


def contract_of(method: object) -> Contract:
    """Return what the decorators declare of a method."""
    contract = getattr(getattr(method, "__func__", method), _MARK, None)
    return contract if isinstance(contract, Contract) else Contract.PLAIN


def declared(cls: type) -> dict[str, Contract]:
    """Return the contracts of all methods of a class."""
    members = ((name, inspect.getattr_static(cls, name, None)) for name in dir(cls))
    return {
        name: contract_of(member)
        for name, member in members
        if inspect.isfunction(getattr(member, "__func__", member)) or contract_of(member)
    }


def announce(cls: type) -> bytes:
    """Return the annotation CONTRACTS for a class."""
    return "".join(f"{name}={contract.value}\n" for name, contract in declared(cls).items() if contract).encode()


def parse(annotation: bytes) -> tuple[dict[str, Contract], dict[str, float]]:
    """Return the contracts in an annotation CONTRACTS, and the time limits in seconds. Other lines are ignored."""
    text = annotation.decode(errors="replace")
    contracts = {name: Contract(int(n)) for name, n in re.findall(r"(?m)^(\S+)=([124])$", text)}
    limits = {name: int(ms) / 1000 for name, ms in re.findall(r"(?m)^(\S+) within ([1-9][0-9]{0,11})$", text)}
    return contracts, limits


def parse_hedged(annotation: bytes) -> frozenset[str]:
    """Return the idempotent methods for which a server in Go allows hedges, according to its annotation CONTRACTS."""
    return frozenset(re.findall(r"(?m)^(\S+) hedged$", annotation.decode(errors="replace")))
