"""Submits a job that takes some seconds: python submit_report.py CUSTOMER SECONDS"""

import sys

import pyro_cluster as pc

customer, seconds = sys.argv[1], int(sys.argv[2])

with pc.connect() as cluster:
    cluster.create_topic("reports", retention=7 * 86400)
    is_new = cluster.publish("reports", {"customer": customer, "seconds": seconds}, id=f"report-{customer}")
    if not is_new:
        print("that report was submitted before")
