"""Connections to a cluster, proxies, and failover between the members of a group."""
