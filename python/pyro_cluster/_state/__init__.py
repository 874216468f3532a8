"""Saves and loads the state of a replicated object, and its tables."""
