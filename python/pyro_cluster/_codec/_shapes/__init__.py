"""A type hint as a tree of shapes, each of which converts between its values and plain data.

``_resolve`` builds the tree, and msgspec checks the leaves. ``_pydantic`` builds on this package, so nothing here may
import it. ``_hints`` passes in what the shapes need of it, such as a ``ModelResolver`` and a ``ModelDumper``.
"""
