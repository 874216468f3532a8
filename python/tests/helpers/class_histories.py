"""Random histories of a record class, with the migrations that people write, and the mistakes that they make in them.

A dict is migrated whole by each version, and a table only as far as calls touch it. So the dict says what the table
must read, unless the table refuses a version.
"""

import copy
import dataclasses
import sys
import types

from class_versions import Server, define, new_record

HELPERS = "versioned_helpers"
RECORDS = 4


@dataclasses.dataclass(frozen=True)
class Version:
    kind: str
    fields: tuple = (("price", "0"),)  # with the source of their defaults
    steps: tuple = ()  # the lines of the migration, which works on the dict ``fields``
    # Where the steps are: in __setstate__, in a helper in another module, or in a list of functions.
    place: str = "inline"
    of_shop: str = ""  # a line that the served object's __setstate__ runs for each ``account``

    def source(self):
        body = [f"{name}: object = {self._default(default)}" for name, default in self.fields]
        if self.kind == "plain":
            body += ["def __init__(self, price):", *(f"    self.{name} = {default}" for name, default in self.fields)]
            body.append(f"    self.{self.fields[0][0]} = price")
        if self.steps:
            body += self._setstate()
        head = {"plain": "class Account:", "dataclass": "@dataclass\nclass Account:"}
        source = "\n    ".join([head.get(self.kind, "class Account(pydantic.BaseModel):"), *body]) + "\n"
        if self.of_shop:
            source += (
                "def migrate_shop(self, state):\n    vars(self).update(state)\n"
                f"    for account in self.accounts.values():\n        {self.of_shop}\n"
                "Shop.__setstate__ = migrate_shop\n"
            )
        return f"import uuid\n{self._helpers()}{source}"

    def _default(self, default):
        return "field(default_factory=list)" if (self.kind, default) == ("dataclass", "[]") else default

    def _setstate(self):
        is_model = self.kind == "pydantic"
        lines = ["fields = state['__dict__']" if is_model else "fields = state"]
        calls = {"helper": "helpers.Migration().run(fields)", "registry": "helpers.MIGRATIONS[0](None, fields)"}
        lines += self.steps if self.place == "inline" else [calls[self.place]]
        lines.append("super().__setstate__(state)" if is_model else "vars(self).update(state)")
        return ["def __setstate__(self, state):", *(f"    {line}" for line in lines)]

    def _helpers(self):
        helper = "\n        ".join(["import uuid\nclass Migration:\n    def run(self, fields):", "pass", *self.steps])
        helper += "\nMIGRATIONS = [Migration.run]"
        return f"import class_histories\nhelpers = class_histories.helpers({helper!r})\n"


def helpers(source):
    module = sys.modules[HELPERS] = types.ModuleType(HELPERS)
    exec(source, vars(module))  # noqa: S102
    return module


def next_version(rng, version, number):
    """Return a version after one change, and the name of the change."""
    fields, steps, new = version.fields, version.steps, f"field{number}"
    numbers = [name for name, default in fields if default.isdigit() and not name.startswith("done")]
    name = rng.choice(numbers)
    marker = ((f"done{number}", "1"),)
    changes = {
        "add": {"fields": (*fields, (new, rng.choice(["3", "[]"])))},
        "change a default": {"fields": tuple((each, "9" if each == name else default) for each, default in fields)},
        "convert": {
            "fields": fields + marker,
            "steps": (
                *steps,
                f"if 'done{number}' not in fields and {name!r} in fields: fields[{name!r}] *= 100",
                f"fields['done{number}'] = 1",
            ),
        },
        "drop the oldest migration": {"steps": steps[2:]},
        "drop all migrations": {"steps": ()},
        "convert at each load": {"steps": (*steps, "fields['price'] += 1", "pass")},
        "convert at each load of the shop": {"of_shop": "account.price += 1"},
        "invent a value": {
            "fields": (*fields, (new, "''")),
            "steps": (*steps, f"fields.setdefault({new!r}, uuid.uuid4().hex)", "pass"),
        },
    }
    change = rng.choices(list(changes), [4, 2, 4, 2, 2, 1, 1, 1])[0]
    return dataclasses.replace(version, **changes[change]), change


def first_state(version, mapping):
    server = Server(version.source(), mapping)
    server.call(lambda shop: shop.accounts.update({key: new_record(price=key + 1) for key in range(RECORDS)}))
    return server.dump()


def contents(server, version):
    define(version.source())

    def read(shop):
        return copy.deepcopy(
            [{name: getattr(each, name) for name, _ in version.fields} for each in shop.accounts.values()]
        )

    return server.state.call(read, True)


def _write(server, version, key):
    """Change one record in place, with all its lists."""

    def write(shop):
        for name, default in version.fields:
            if default == "[]":
                getattr(shop.accounts[key], name).append(key)
        shop.accounts[key].price += 0

    server.call(write)
    return server.dump()


def _rewritten(state, version):
    server = Server(version.source(), "table").load(state)
    while server.state.rewrite()["left"]:
        pass
    return server.dump()


def _take_over(state, version, mapping):
    try:
        return Server(version.source(), mapping).load(state)
    except ValueError as refusal:
        assert "__setstate__" in str(refusal) or "replicate rewrite" in str(refusal), refusal
        return None


def live_through(rng, version, states):
    """Deploy random versions on the states of a first one, which are by the name of their mapping."""
    for mapping, state in states.items():  # the package is upgraded first
        states[mapping] = _write(_take_over(state, version, mapping), version, 0)

    for number in range(5):
        new, change = next_version(rng, version, number)
        where = f"{change}, in\n{new.source()}"
        servers = {mapping: _take_over(state, new, mapping) for mapping, state in states.items()}
        if change.startswith("convert at each load"):
            assert not any(servers.values()), f"it is ready after: {where}"
        if change in ("add", "change a default"):
            assert all(servers.values()), f"it is refused after: {where}"
        if servers["dict"] and not servers["table"] and change != "invent a value":
            states["table"] = _rewritten(states["table"], version)
            servers["table"] = _take_over(states["table"], new, "table")
            assert servers["table"], f"it is refused after a rewrite and: {where}"
        if not all(servers.values()):
            continue

        key = rng.randrange(RECORDS)
        before = {mapping: contents(server, new) for mapping, server in servers.items()}
        assert before["table"] == before["dict"], f"the table reads otherwise after: {where}"
        for mapping, server in servers.items():
            states[mapping] = _write(server, new, key)
            after = contents(_take_over(states[mapping], new, mapping), new)
            for other in set(range(RECORDS)) - {key}:
                assert after[other] == before[mapping][other], f"another record has changed after: {where}"
            assert after[key] == contents(server, new)[key], f"a write is lost after: {where}"
        version = new
