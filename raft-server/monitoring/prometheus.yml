# An example configuration of Prometheus for two clusters. The alerts and the dashboard need the
# job name `raft-server`, and a label `cluster` that is the same for the nodes of one cluster.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: raft-server
    static_configs:
      # The `listen_http` address of every member.
      - targets: ["10.0.0.1:8080", "10.0.0.2:8080", "10.0.0.3:8080"]
        labels:
          cluster: production
      - targets: ["10.0.0.11:8080", "10.0.0.12:8080", "10.0.0.13:8080"]
        labels:
          cluster: staging
