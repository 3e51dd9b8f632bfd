# Example alerts that predict the failure of a host. alertmanager.yml sends those with the label
# `clusterd: condition` to clusterd. Give each scrape target the label `node`, with its node's name.
groups:
  - name: hardware
    rules:
      # These two use the edac collector of node_exporter. The counters restart at each boot.
      - alert: MemoryErrorsUncorrectable
        expr: sum by (cluster, node) (node_edac_uncorrectable_errors_total) > 0
        labels: { severity: critical, clusterd: condition }
        annotations:
          summary: The memory has had uncorrectable errors since the host booted.
      # A few corrected errors are normal.
      - alert: MemoryErrorsCorrectable
        expr: sum by (cluster, node) (increase(node_edac_correctable_errors_total[24h])) > 100
        labels: { severity: warning, clusterd: condition }
        annotations:
          summary: The memory has had more than 100 corrected errors within a day.
      # This uses DRuggeri/nut_exporter. Scrape a UPS once for each node that it supplies.
      - alert: UpsOnBattery
        expr: max by (cluster, node) (network_ups_tools_ups_status{flag="OB"}) == 1
        for: 30s
        labels: { severity: critical, clusterd: condition }
        annotations:
          summary: The UPS of the host is on battery.
