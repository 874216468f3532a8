# What callers see when a replica dies, when the leader dies, and when a replica hangs:
#
#   pyro-cluster loadtest run --scenario loadtest/scenarios/failover.yaml --html failover.html
#
# The methods are plain: a call whose outcome is unknown is reported, not sent again, so that nothing may run twice.
name: failover
spawn: nodes=3,replicas=3
work: add
callers: 64
rate: 5000
warmup: 2s
duration: 40s
seed: 1
fault:
  - kill:replica@8s+4s
  - kill:leader@18s+4s
  - pause:replica@28s+3s
slo: errors<1%,twice=0,lost=0
