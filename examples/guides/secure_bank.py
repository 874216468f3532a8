"""A service that enforces the cluster's ACL. It takes its certificate from the PCLUSTER_TLS_ variables."""

import logging

import pyro_cluster as pc


class Bank:
    def deposit(self, amount: int) -> str:
        return f"{pc.current_call().caller} has deposited {amount}"

    def freeze(self, account: str) -> str:
        return f"{pc.current_call().caller} has frozen the account of {account}"


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    pc.serve("bank", Bank())
