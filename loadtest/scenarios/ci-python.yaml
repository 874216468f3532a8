# Short enough for every change: threads and asyncio call a counter that pc.serve replicates, while its primary and the leading
# node are killed and paused.  No call may fail, be lost or be applied twice.
name: ci-python
spawn: nodes=3,replicated-python=3,library=pyro_cluster
client: python-threads,python-asyncio
work: add=3,read=1
callers: 16
rate: 50
warmup: 1s
duration: 20s
timeout: 30s
settle: 1s
fault:
  - kill:primary@1s+1s
  - kill:leader@5s+1s
  - pause:primary@9s+1500ms
  - pause:leader@13s+1500ms
slo: errors=0,twice=0,lost=0,phantom=0
