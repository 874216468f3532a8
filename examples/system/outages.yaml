# The servers' leases last 10 s.  Tasks may fail during an outage, but none may afterwards, and no program is restarted.
name: a whole system through outages of its nodes
rate: 10
duration: 80s
settle: 8s
fault:
  - kill:nodes@4s+3s # all nodes are stopped
  - pause:node1@14s+20s # the quorum is lost for two leases
  - pause:node2@14s+20s
  - partition:nodes@44s+20s # the programs are cut off for two leases
slo: errors[after partition]=0
