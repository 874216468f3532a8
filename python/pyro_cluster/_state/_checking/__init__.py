"""Finds misuse: changes that a method makes, and that would never be saved."""
