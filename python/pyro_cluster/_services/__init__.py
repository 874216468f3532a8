"""Clients of what the nodes offer: names, leases, locks and events."""
