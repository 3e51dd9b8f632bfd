{notify: "a\tb", state_dir: |
  /var
, watchdog_device: }
