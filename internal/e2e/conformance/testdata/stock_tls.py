"""Gives stock Pyro5 the certificate that the package takes from the environment."""

import os

from Pyro5 import config, socketutil


def configure():
    if "PCLUSTER_TLS_CA" not in os.environ:
        return
    config.SSL = config.SSL_REQUIRECLIENTCERT = True
    config.SSL_CACERTS = os.environ["PCLUSTER_TLS_CA"]
    config.SSL_CLIENTCERT = config.SSL_SERVERCERT = os.environ["PCLUSTER_TLS_CERT"]
    config.SSL_CLIENTKEY = config.SSL_SERVERKEY = os.environ["PCLUSTER_TLS_KEY"]
    # Pyro5 shares its context before it has loaded the certificate, so concurrent first calls would present none.
    socketutil.get_ssl_context(
        clientcert=config.SSL_CLIENTCERT, clientkey=config.SSL_CLIENTKEY, cacerts=config.SSL_CACERTS
    )
