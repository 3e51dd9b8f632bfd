vms:
  piped: { domain: piped/vm.xml }
