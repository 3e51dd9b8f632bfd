# An example Alertmanager configuration that turns the alerts of hardware.rules.yml into conditions
# of nodes. The nodes need alert_token_file, web_listen and TLS in /etc/clusterd/clusterd.yaml.
route:
  receiver: operators
  routes:
    - receiver: clusterd
      matchers: [ 'clusterd="condition"', 'cluster="prod"' ]
      # clusterd rejects a whole group if one of its alerts names an unknown node.
      group_by: [ alertname, node ]
      group_wait: 5s
      group_interval: 30s
      repeat_interval: 10m
      continue: true
    - receiver: operators
receivers:
  - name: operators  # add your own notifications here
  - name: clusterd
    # Any node accepts the alerts about all nodes. Name two, because one may be down.
    webhook_configs:
      - url: https://n1:9466/api/v1/alerts
        send_resolved: true
        http_config: &clusterd
          authorization: { credentials_file: clusterd.token }
          tls_config: { ca_file: ca.pem }
      - url: https://n2:9466/api/v1/alerts
        send_resolved: true
        http_config: *clusterd
