# A durable topic through the loss of the leader and of a follower: no acknowledged event is lost or stored twice.
name: topic
spawn: nodes=3,replicas=1
work: publish:1KiB
rate: 200
duration: 20s
fault:
  - kill:leader@3s+3s
  - kill:follower@12s+3s
slo: twice=0,lost=0,phantom=0,errors=0,delivery-max<5s
