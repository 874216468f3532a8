"""A worker that sends the receipt of each transfer, and tells the bank."""

import logging

import pyro_cluster as pc
from bank import Bank

log = logging.getLogger("receipts")


def send_receipt(job: pc.Event, bank: Bank) -> None:
    log.info("receipt %(number)d goes to %(payer)s", job.data)  # stands for an email
    bank.note_receipt(job.data["number"])


def main() -> None:
    with pc.connect(timeout=60) as cluster:
        cluster.create_topic("transfers")
        bank = cluster.proxy("bank", Bank)
        pc.work("transfers", lambda job: send_receipt(job, bank), durable="receipts")


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO)
    main()
