"""Connects with the certificate of Prometheus, and prints the metrics of a node or the certificate of a server."""

import socket
import ssl
import sys
import urllib.request


def main(what: str, address: str) -> None:
    tls = ssl.create_default_context(cafile="/prometheus/ca.crt")
    tls.load_cert_chain("/prometheus/tls.crt", "/prometheus/tls.key")
    if what == "metrics":
        with urllib.request.urlopen(f"https://{address}/metrics", context=tls, timeout=10) as response:
            print(response.read().decode())
        return
    host, port = address.rsplit(":", 1)
    with tls.wrap_socket(socket.create_connection((host, int(port)), 10), server_hostname=host) as connection:
        print(connection.getpeercert())


if __name__ == "__main__":
    main(*sys.argv[1:])
