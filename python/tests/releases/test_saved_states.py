"""The states that a release has saved load with the values that they had, for each kind of record."""

import pytest
import saved_states
from description import describe
from pyro_cluster._state._upgrading._classes import Definition
from released import RECORDED, records

pytestmark = [
    pytest.mark.parametrize("release", RECORDED),
    pytest.mark.parametrize("container", saved_states.CONTAINERS),
    pytest.mark.parametrize("kind", saved_states.KINDS),
]


def load(container, data):
    state = saved_states.new_state(container)
    state.load(data)
    return state


def saved_by(release, kind, container):
    return (records(release) / "states" / saved_states.file_name(kind, container)).read_bytes()


def contents(state):
    return state.call(lambda bank: describe(dict(bank.accounts.items())), True)


def test_state_loads(release, kind, container):
    state = load(container, saved_by(release, kind, container))
    assert contents(state) == describe(saved_states.accounts(kind))
    assert state.call(lambda bank: type(bank.accounts), True) is saved_states.CONTAINERS[container]


def test_state_is_changed_and_saved_again(release, kind, container):
    state = load(container, saved_by(release, kind, container))
    state.call(lambda bank: bank.accounts["ann"].notes.append("today"), False)
    want = saved_states.accounts(kind)
    want["ann"].notes.append("today")
    assert contents(load(container, state.dump())) == describe(want)


def test_state_loads_with_all_checksums_altered(release, kind, container, monkeypatch):
    from_json = Definition.from_json

    def with_other_checksum(layout, rest):
        stored = from_json(layout, rest)
        return stored if stored.code is None else stored._replace(code=stored.code + 1)

    monkeypatch.setattr(Definition, "from_json", with_other_checksum)
    test_state_loads(release, kind, container)
    test_state_is_changed_and_saved_again(release, kind, container)
