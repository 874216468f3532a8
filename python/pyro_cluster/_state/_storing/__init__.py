"""Runs calls on a replicated object, saves what they change, rolls them back, and follows the committed state."""
