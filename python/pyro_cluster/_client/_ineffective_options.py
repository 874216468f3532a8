"""Warns of a proxy's options that have no effect on its object, which shows only once a server has answered."""

from __future__ import annotations

import math
from collections.abc import Mapping

from .._contract import Contract
from .._io._runtime import log
from ._connection import Metadata
from ._group import Group
from ._options import Options


def warn_of_ineffective_options(group: Group, options: Options, declared: Mapping[str, Contract]) -> None:
    """Log one warning for each option of a group. ``declared`` has the contracts of the caller's class."""
    metadata = group.metadata
    if metadata is None:
        return
    is_set = {
        "retry_on": bool(options.retry_on),
        "hedge_after": options.hedge_after < math.inf,
        "silence_timeout": options.silence_timeout < math.inf,
        "by_key": options.key_hash is not None,
    }
    for option, has_value in is_set.items():
        if has_value and option not in group.checked_options:
            group.checked_options.add(option)
            if reason := _why_ineffective(option, group, metadata, declared):
                log.warning("%s has no effect on calls of %s, because %s", option, group.name, reason)


def _why_ineffective(option: str, group: Group, metadata: Metadata, declared: Mapping[str, Contract]) -> str | None:
    if option == "silence_timeout":
        if metadata.is_forwarded:
            return "the nodes forward its calls"
        return "its URI leads to one server" if not group.policy.spreads_calls and len(group.members) == 1 else None
    if metadata.has_shared_state:
        return "it is a replicated object"
    if not group.policy.spreads_calls:
        return "the proxy has a URI, and not the name of a group"

    contracts = {*metadata.contracts.values()}
    is_stock_server = not (metadata.sessionless or metadata.max_request)
    if is_stock_server:
        contracts.update(declared.values())
    has_reads = Contract.READ_ONLY in contracts or bool(metadata.attributes)
    if option == "retry_on" and not has_reads and Contract.IDEMPOTENT not in contracts:
        return "none of its methods is read-only or idempotent"
    if option == "hedge_after" and not has_reads and not metadata.hedged:
        return "none of its methods is read-only"
    return None
