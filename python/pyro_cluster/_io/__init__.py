"""The seam between the client's logic and threads or asyncio: sockets, TLS, DNS and timers."""
