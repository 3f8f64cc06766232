# Prometheus for a cluster that `shoal-server --local-cluster 3` has started. Put your nodes in place of the targets.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: shoal
    static_configs:
      # One entry for each cluster, with all its nodes. The alerts and the dashboard tell clusters apart by the label.
      - targets: ["127.0.0.1:27000", "127.0.0.1:27001", "127.0.0.1:27002"]
        labels: {shoal_cluster: local}
    # A user with the right to INFO, if the default user has a password:
    # basic_auth:
    #   username: scraper
    #   password_file: /etc/prometheus/shoal-password
