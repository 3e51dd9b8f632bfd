# Three hosts with three VMs' worth of room each, and n4 as the backup node that they share.
# clusterctl apply -f cluster.yaml --dry-run
cluster:
  name: prod
  reserve: { host_failures: 1 }
  admission: enforce
  on_quorum_loss: freeze
  on_daemon_death: alert
  overcommit: { memory: 1.0, vcpus: 4.0, degraded_memory: 1.0 }
  limits: { parallel_starts_per_node: 16, parallel_migrations_per_node: 2 }
  fencing: { min_healthy: 50%, startup_wait: 3m, after_fence: power_on }
  timers:
    hello_timeout: 1s
    ack_timeout: 2s
    start_timeout: 60s
    destroy_timeout: 15s
    restart_backoff: 1s
    restart_backoff_max: 5m
    failed_retry: 10m
    fence_retries: 2
    fence_backoff: 5s
    fence_backoff_max: 60s
    post_fence_delay: 10s
    rejoin_timeout: 10m
    fence_monitor_interval: 1h
    start_after_timeout: 5m
    preempt_timeout: 10s
