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

  # The load of each VM, from Debian's prometheus-libvirt-exporter. Remove this job if the nodes do
  # not run it. Its series get the labels cluster, node and vm, as those of clusterd have.
  - job_name: libvirt
    # During an incoming migration, each scrape waits in libvirt. Frequent scrapes would pile up.
    scrape_interval: 30s
    static_configs:
      - targets: ["n1:9177", "n2:9177", "n3:9177", "n4:9177"]
        labels: { cluster: prod }
    relabel_configs:
      # The group must match the name of the node. For n1.example.org, use '([^.]+)\..+'.
      - { source_labels: [__address__], regex: '(.+):\d+', target_label: node }
    metric_relabel_configs:
      - { source_labels: [domain], target_label: vm }
