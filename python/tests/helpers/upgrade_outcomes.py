"""Judges an upgrade of a record class: the new version has the stored values, or it refuses and names a remedy."""

import copy
import re

from class_versions import DEFAULTS, RENAMES, Server, Version, add_record, upgrades, values

_REMEDY = re.compile(r"Account.*: .*(__setstate__|default|at the end|new name|previous version)", re.DOTALL)
_ALIASES = RENAMES | {old: new for new, old in RENAMES.items()}


def take_over(state, version, mapping):
    """Return a server with the state, or None if it stays unready for a stated reason."""
    try:
        return Server(version.source(), mapping).load(state)
    except ValueError as refusal:
        assert _REMEDY.search(str(refusal)), f"the refusal names no class or no remedy: {refusal}"
        return None


def check_values(server, version, stored):
    """``stored`` has the values that each record was created with."""

    def read(shop):
        records = {key: copy.deepcopy(record) for key, record in shop.accounts.items()}
        return {key: {name: getattr(record, name) for name in version.fields} for key, record in records.items()}

    def expected(given, name):
        return given.get(name, given.get(_ALIASES.get(name), DEFAULTS[name]))

    want = {key: {name: expected(given, name) for name in version.fields} for key, given in stored.items()}
    got = server.call(read)
    assert got == want, f"it is ready with {got}"


def forth_and_back(state, old, new, mapping):
    """Upgrade, write, and roll back. Return whether the new version became ready."""
    stored = {key: {name: values(key)[name] for name in old.fields} for key in (1, 2)}
    server = take_over(state, new, mapping)
    if server is None:
        return False
    check_values(server, new, stored)

    stored[3] = server.call(lambda shop: add_record(shop, new, 3))
    state = server.dump()
    check_values(Server(new.source(), mapping).load(state), new, stored)

    if server := take_over(state, old, mapping):
        check_values(server, old, stored)
    return True


def is_documented(old, change, new):
    """Report whether the manual promises that an upgrade works."""
    if new.kind != old.kind:
        return False
    if change == "private attribute":
        return old.kind == "pydantic"
    return change == "none" or (change == "added" and old.kind != "plain slots")


def wrong_upgrades(state, kind, mapping, skips=lambda change, new: False):
    """Try every upgrade of a state of the first version, and describe those that have a third outcome."""
    old, wrong = Version(kind), []
    for change, new in upgrades(kind):
        if skips(change, new):
            continue
        try:
            is_ready = forth_and_back(state, old, new, mapping)
            assert is_ready or not is_documented(old, change, new), "it is refused"
        except Exception as error:  # noqa: BLE001 - all of them are reported together
            wrong.append(f"{kind} -> {new.kind}, {change}: {error!r}"[:300])
    return wrong
