"""Messages, values and exceptions as bytes, and their conversion by type hints. Nothing here does I/O."""
