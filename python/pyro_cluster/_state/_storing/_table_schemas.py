"""The table of schemas.

A *schema* is a text that says which version of its classes has written an entry. Entries outlive many versions, so each
begins with the number of its schema, its *prefix*. The schemas are table 0. Only the upgrader reads their texts.
"""

from __future__ import annotations

from ._table_store import Store

SCHEMAS = 0
PREFIX_BYTES = 3


class StoredSchemas:
    """The schemas of one store."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self.texts: dict[bytes, bytes] = {}
        """The schemas by their prefixes. The dict only grows: any other change replaces it."""
        self._prefixes: dict[bytes, bytes] = {}  # the inverse of texts

    def reload(self) -> None:
        """Read the schemas from the store again. It may have lost or gained some, and reused their numbers."""
        stored = self._store.read(SCHEMAS) if SCHEMAS in self._store.sizes else {}
        texts = {prefix: stored[prefix] for prefix in stored}
        if texts != self.texts:
            self.texts = texts
        self._prefixes = {text: prefix for prefix, text in self.texts.items()}

    def prefix_for(self, text: bytes) -> bytes:
        """Return the number of a schema. A new one is added to the open delta."""
        if text not in self._prefixes:
            self.put(len(self.texts).to_bytes(PREFIX_BYTES, "big"), text)
        return self._prefixes[text]

    def put(self, prefix: bytes, text: bytes) -> None:
        self._store.edit(SCHEMAS)[prefix] = text
        self._store.update(self._store.rest, self._store.sizes | {SCHEMAS: 0})
        if prefix in self.texts:
            self.texts = self.texts.copy()
        self.texts[prefix] = text
        self._prefixes[text] = prefix
