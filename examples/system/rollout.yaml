name: a whole system through a rollout and a rollback
rate: 20
duration: 70s
next:
  - bank=python v2/bank.py
fault:
  - rollout:bank@5s
  - rollout:fees@15s # without a next version, this is a rolling restart
  - rollout:receipts@22s
  - rollout:nodes@30s
  - rollback:bank@45s
slo: errors=0
