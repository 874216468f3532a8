"""Makes sure that today's classes read a stored record with the values that it had, or else refuses it."""
