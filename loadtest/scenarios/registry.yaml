# The name server itself: lookups and registrations while the leader is killed, hangs, and is cut off.
name: registry
spawn: nodes=3,replicas=1
work: lookup=9,register=1
callers: 32
rate: 1000
duration: 45s
seed: 1
fault:
  - kill:leader@8s+4s
  - pause:leader@20s+4s
  - restart:leader@34s
slo: errors<1%
