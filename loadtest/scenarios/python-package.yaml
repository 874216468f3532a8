# Threads and asyncio call a counter that pc.serve replicates, through 30 minutes of kills and pauses of servers and nodes.
# Faults come one at a time, and each is shorter than the deadline: no call may fail, and none may be applied twice.
name: python-package
spawn: nodes=3,replicated-python=3,library=pyro_cluster
client: python-threads,python-asyncio
work: add=3,read=1
callers: 32
rate: 100
duration: 30m
timeout: 10s
fault:
  - random:any@2s+3s,every=6s
slo: errors=0,twice=0,lost=0,phantom=0
