name: a whole system under random faults
rate: 20
duration: 60s
fault:
  - random:leader@5s+3s,every=14s
  - random:receipts@7s+3s,every=14s
  - random:bank@9s+3s,every=14s
  - random:fees@12s+3s,every=14s
slo: errors<1%
