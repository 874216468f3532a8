"""The attempts by which pydantic validates received data. The first that succeeds counts.

Each attempt starts from the data as it came. They differ in what they convert beforehand, since a strict field refuses
a date as text, and in the unset fields that they omit, since pydantic validates no default.

    attempt            converts       omits                    it is needed for
    FIRST              strict models  what is safe to omit     nearly all values
    CONVERTING         everything     all defaults             Field(strict=True), or Go's nil for a map
    WITHOUT_GENERATED  everything     factories' values too    a validator that counts the fields that are set
    LAX                nothing        what is safe to omit     a strict field whose class has no shape

CONVERTING comes before WITHOUT_GENERATED, so that a validator derives a link from the sender's id, and not from a new
one. No attempt omits any other value and then restores it unchecked.

WITHOUT_GENERATED would also pass two records with the same id that a validator has refused, since it sees new ids. So it
counts only if CONTROL fails, which is CONVERTING with new values from the factories. If that succeeds, the validators
do not mind that those fields are set, and have refused either the sender's values or only their wire form. If the errors
name only wrong types, LOADED decides. It has the sender's values as objects, just as CONTROL had the new ones.
The same holds if CONTROL fails only in other places, as at another field whose validator refuses every value.
"""

from __future__ import annotations

import dataclasses


@dataclasses.dataclass(frozen=True)
class Attempt:
    converts_everything: bool = False
    """Whether all data gets its hinted class before pydantic sees it, and not only that of strict models."""
    is_lax: bool = False
    """Whether strict fields are validated like others."""
    omits_all_defaults: bool = False
    """Whether a default is omitted even if pydantic would need it, to convert it or to choose within a union."""
    omits_generated: bool = False
    """Whether a value from a factory is omitted even if a validator could derive something from it."""
    is_control: bool = False
    """Whether a value from a factory is replaced by a new one. The result is then of no use."""
    loads_generated: bool = False
    """Whether a value from a factory gets its hinted class even below a validator that reads the input."""


FIRST = Attempt()
CONVERTING = Attempt(converts_everything=True, omits_all_defaults=True)
WITHOUT_GENERATED = Attempt(converts_everything=True, omits_all_defaults=True, omits_generated=True)
LAX = Attempt(is_lax=True)
CONTROL = dataclasses.replace(CONVERTING, is_control=True)
LOADED = dataclasses.replace(CONVERTING, loads_generated=True)
