"""Serves an object, as a member of a group or as a replica."""
