# An example Prometheus configuration for clusterd. On each node, set metrics_listen in
# /etc/clusterd/clusterd.yaml to an address that Prometheus can reach. If web_config requires TLS or
# a password, enable the commented settings below.
global:
  scrape_interval: 10s
  evaluation_interval: 10s
rule_files:
  - clusterd.rules.yml
  # - hardware.rules.yml
alerting:
  alertmanagers:
    - static_configs:
        - targets: ["127.0.0.1:9093"]
scrape_configs:
  - job_name: clusterd
    # scheme: https
    # tls_config: { ca_file: ca.pem }
    # basic_auth: { username: prometheus, password_file: clusterd.password }
    static_configs:
      - targets: ["n1:9465", "n2:9465", "n3:9465", "n4:9465"]
        labels: { cluster: prod }
