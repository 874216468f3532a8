# Calls that run once, whatever happens to servers, nodes and connections: each one ends with an answer, and has run once.  Every 4 seconds
# one replica is killed, one hangs, one is restarted and one loses what is sent to it; messages are cut, and the leader dies.  The seed chooses them.
# Three of the four replicas may be away at a time, if it takes long to start them.
# For ten million calls: --rate 10000 --duration 1000s
name: ledger
spawn: nodes=3,replicas=4
contract: once
silence-timeout: 300ms
callers: 64
rate: 10000
duration: 30s
fault:
  - kill:replica@1s+400ms,every=4s
  - pause:replica@2s+600ms,every=4s
  - restart:replica@3s,every=4s
  - half-open:replica@3500ms+600ms,every=4s
  - cut:replica@1s,every=1900ms
  - kill:leader@6s+1s,every=10s
slo: errors=0,twice=0,lost=0,phantom=0
