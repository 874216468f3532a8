"""A type hint as a tree of shapes, each of which converts between its values and plain data.

``_resolve`` builds the tree. msgspec checks the leaves, and pydantic validates all that is its own.
"""
