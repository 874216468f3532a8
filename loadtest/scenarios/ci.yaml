# Short enough for every change: a replica and the leader are killed under load, and no call may run twice or be lost.
name: ci
spawn: nodes=3,replicas=3
work: add=3,echo:1KiB=1
callers: 16
rate: 1000
warmup: 1s
duration: 10s
settle: 1s
seed: 1
fault:
  - kill:replica@2s+1s
  - kill:leader@6s+1s
slo: twice=0,lost=0,phantom=0,errors<5%
