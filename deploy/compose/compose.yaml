# Three nodes and three replicas of the README's bank, for trying things out: nothing is encrypted, and nobody
# is authenticated. docs/install.md says how to build the two images. The web UI is at http://localhost:9093/.
# "podman-compose down" keeps the accounts, unless you add --volumes.
name: pyro-cluster

x-node: &node
  image: localhost/pyro-cluster:devel
  command:
  - server
  - --data-dir=/data/node
  - --host= # all addresses
  - --expect=3
  - --join=node1:9092,node2:9092,node3:9092
  - --insecure # Compose publishes only the web UI, and only to this machine
  healthcheck:
    test: [CMD, /pyro-cluster, ns, ping]
    interval: 10s
  restart: unless-stopped
  stop_grace_period: 30s

services:
  node1:
    <<: *node
    environment: {PCLUSTER_NAME: node1, PCLUSTER_ADVERTISE: node1}
    volumes: ["node1:/data"]
    ports: ["127.0.0.1:${WEB_PORT:-9093}:9093"]
  node2:
    <<: *node
    environment: {PCLUSTER_NAME: node2, PCLUSTER_ADVERTISE: node2}
    volumes: ["node2:/data"]
  node3:
    <<: *node
    environment: {PCLUSTER_NAME: node3, PCLUSTER_ADVERTISE: node3}
    volumes: ["node3:/data"]

  # The nodes store the accounts, so the banks need no volumes.
  bank:
    image: localhost/readme-bank:1
    deploy: {mode: replicated, replicas: 3}
    environment: {PCLUSTER_NS: "node1:9090,node2:9090,node3:9090"}
    depends_on: [node1, node2, node3]
    restart: unless-stopped # it exits if no node answers at its start
    stop_grace_period: 40s

volumes:
  node1:
  node2:
  node3:
