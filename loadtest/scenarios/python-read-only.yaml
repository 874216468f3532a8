# Threads and asyncio call read-only methods of a stateless group on pc.serve, while servers and nodes are killed and paused.
# No call may fail.  A read-only call may run twice.
name: python-read-only
spawn: nodes=3,python=3,library=pyro_cluster
client: python-threads,python-asyncio
contract: read-only
callers: 32
rate: 100
duration: 30m
timeout: 10s
fault:
  - random:any@2s+3s,every=6s
slo: errors=0,lost=0
