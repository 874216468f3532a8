# A counter on three stock Pyro5 servers in primary mode, through 30 minutes of random faults: nothing is lost or applied twice.
# The two series overlap, so two members, or a member and a node, may be down together.  Calls may fail then.
name: replicated
spawn: nodes=3,replicated-python=3,mode=primary,state=1KiB
work: add=3,read=1
callers: 32
rate: 100
duration: 30m
timeout: 20s
fault:
  - random:any@2s+4s,every=6s
  - random:primary@5s+4s,every=11s
slo: twice=0,lost=0,phantom=0,errors<1%
