"""An object that works on tables or on dicts, and random calls of it."""

import contextlib
import copy
import dataclasses

import pyro_cluster as pc


@dataclasses.dataclass
class Account:
    balance: int
    notes: list = dataclasses.field(default_factory=list)


_WEIGHTS = {
    "put": 30, "change": 20, "raise": 3, "pop": 10, "again": 5, "move": 5, "popitem": 4, "oldest": 4, "setdefault": 4,
    "all": 2, "reverse": 2, "clear": 1, "create": 3, "drop": 2, "rename": 1, "count": 3,
}  # fmt: skip


def random_step(rng):
    [kind] = rng.choices(list(_WEIGHTS), list(_WEIGHTS.values()))
    return kind, rng.choice("ab"), rng.randrange(12), rng.randrange(1000)


class Shelves:
    def __init__(self, mapping):
        self.mapping = mapping.__name__
        self.tables = {"a": mapping({1: Account(1)})}
        self.count = 0

    def step(self, kind, name, key, n):
        other = "b" if name == "a" else "a"
        match kind:
            case "create":
                self.tables[name] = (dict if self.mapping == "dict" else pc.Table)(self.tables.get(name, ()))
            case "drop":
                del self.tables[name]
            case "rename":
                self.tables[other] = self.tables.pop(name)
            case "count":
                self.count += n
            case "move":
                target = self.tables[other]
                target[key] = self.tables[name].pop(key)
            case _:
                return self._change(self.tables[name], kind, key, n)
        return None

    def _change(self, table, kind, key, n):
        match kind:
            case "put":
                table[key] = Account(n)
            case "change":
                table[key].notes.append(n)
                table[key].balance += n
            case "raise":
                table[key].balance = n
                raise KeyError("after a change")
            case "pop":
                return table.pop(key).balance
            case "again":
                table[key] = table.pop(key)
            case "popitem":
                return [table.popitem()[0], table.popitem()[0]]
            case "oldest":
                del table[min(enumerate(table), default=(0, -1))[1]]
            case "setdefault":
                table.setdefault(key, Account(0)).balance += n
            case "all":
                for account in table.values():
                    account.balance += 1
            case "reverse":
                return list(reversed(table))
            case "clear":
                table.clear()
                table[key] = Account(n)
        return len(table)

    def spoil(self, *step):
        """Take a step, and leave a state that cannot be saved."""
        with contextlib.suppress(KeyError):
            self.step(*step)
        self.callback = lambda: None

    @pc.read_only
    def contents(self):
        items = {name: [[k, a.balance, a.notes] for k, a in table.items()] for name, table in self.tables.items()}
        return copy.deepcopy([self.count, items, [len(table) for table in self.tables.values()]])
