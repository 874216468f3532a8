"""A type hint as a tree of shapes, each of which converts between its values and plain data.

``_resolve`` builds the tree. msgspec checks the leaves, and ``_pydantic`` adds the shapes that pydantic validates.
"""

# A record may have a model in a field, and a model a record, so the two packages call each other. The shapes of
# _pydantic derive from those here. It is therefore imported first, and the modules here look its names up when they run.
from .. import _pydantic  # noqa: F401
