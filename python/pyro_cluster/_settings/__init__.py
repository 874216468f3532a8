"""Which cluster to talk to, and with which credentials."""
