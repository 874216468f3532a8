"""The final check, which runs once for all pods: python check.py ACCOUNT < merged.json"""

import json
import sys

import pyro_cluster as pc

run = {task["name"]: task for task in json.load(sys.stdin)["script"]["tasks"]}
least, most = run["deposit"]["ok"], run["deposit"]["ok"] + run["deposit"]["unknown"]
with pc.connect() as cluster:
    balance = cluster.proxy("bank").balance(sys.argv[1])
print(f"the balance is {balance}, and must be {least} to {most}")
sys.exit(0 if least <= balance <= most else 1)
