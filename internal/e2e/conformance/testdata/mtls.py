"""Serves with the PCLUSTER_TLS settings and each setting that competes with them, and calls without a certificate."""

import os
import ssl
import sys

import Pyro5.api
import Pyro5.errors
import pyro_cluster as pc
from pyro_cluster.testing import LocalCluster


class Vault:
    def open(self):
        return pc.current_call().caller


ca, cert, key = (os.environ[f"PCLUSTER_TLS_{part}"] for part in ("CA", "CERT", "KEY"))
settings = {name: value for name, value in os.environ.items() if name.startswith("PCLUSTER_TLS_")}
context = ssl.create_default_context(cafile=ca)
context.load_cert_chain(cert, key)
config = Pyro5.api.config
config.SSL, config.SSL_CACERTS, config.SSL_SERVERCERT, config.SSL_SERVERKEY = True, ca, cert, key
replicated = sys.argv[1] == "python-replicated"

with (
    LocalCluster(1, ["--tls-client-ca", ca], settings) as nodes,
    pc.connect(nodes.address, tls=context, timeout=40) as cluster,
    pc.Server("vault", Vault(), cluster=cluster, host="127.0.0.1", acl=True, replicated=replicated) as server,
):
    assert server.ready.wait(40)
    assert cluster.proxy("vault").open() == "vault"
    for config.SSL in True, False:
        try:
            Pyro5.api.Proxy(server.uri)._pyroBind()
        except Pyro5.errors.CommunicationError:
            continue
        sys.exit(f"a client without a certificate was admitted, with SSL={config.SSL}")
