# Settings of this machine's node, which the service pyro-cluster runs.
#
# Each key is a flag of "pyro-cluster server", and "man pyro-cluster-server" describes them all. After a
# change:
#
#     sudo -u pyro-cluster pyro-cluster config check
#     sudo systemctl restart pyro-cluster
#
# As it is, this node is a cluster of its own, for programs on this machine. docs/operate/deploy.md says how
# three machines become one cluster: https://github.com/pyro-cluster/pyro-cluster/blob/main/docs/operate/deploy.md

data-dir: /var/lib/pyro-cluster/node

# The name or address of this machine that clients and the other nodes use.
host: localhost

# How many nodes make a new cluster, and where they are. A node that has data ignores both.
expect: 1
#join: [n1.example.org:9092, n2.example.org:9092, n3.example.org:9092]

# TCP port for clients. The next three ports are for lookups by broadcast (UDP), for the other nodes,
# and for probes and metrics.
#port: 9090

# Certificates by which the nodes know each other. Other machines can only join with them. The user
# pyro-cluster has to be able to read the files.
#node-cert: /etc/pyro-cluster/node.pem
#node-key: /etc/pyro-cluster/node.key
#node-ca: /etc/pyro-cluster/ca.pem

# Certificate with which the node answers clients, who then connect by TLS.
#tls-cert: /etc/pyro-cluster/clients.pem
#tls-key: /etc/pyro-cluster/clients.key

# On any host but localhost, clients must authenticate: with a certificate of this CA, or with a secret.
# For secrets, set secret-file to a file with one NAME:SECRET per line.
#tls-client-ca: /etc/pyro-cluster/ca.pem

# Starts the node without that, or without certificates for the nodes. Anybody who reaches it can then
# read and change all data.
#insecure: true

# Save all names and events to a file every hour, and keep the latest 24 files.
#backup-dir: /var/lib/pyro-cluster/backups

# How fast a leader that hangs is replaced: lan for machines in one network, wan for distant ones.
#profile: default
