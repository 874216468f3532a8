"""Calls the service of secure_bank.py, as the user whose certificate the PCLUSTER_TLS_ variables name."""

import pyro_cluster as pc

with pc.connect() as cluster:
    bank = cluster.proxy("bank")
    print(bank.deposit(10))
    try:
        print(bank.freeze("guido"))
    except PermissionError as error:
        print("denied:", error)
