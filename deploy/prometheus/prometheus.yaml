# The part of a Prometheus configuration that the alerts and the dashboard expect.  Port 9093 is a node's --http-port.
rule_files:
  - alerts.yaml
scrape_configs:
  - job_name: pyro-cluster
    scrape_interval: 15s
    static_configs:
      - targets: [n1.example.org:9093, n2.example.org:9093, n3.example.org:9093]
        labels: {pyro_cluster: production} # list each cluster under a name of its own
