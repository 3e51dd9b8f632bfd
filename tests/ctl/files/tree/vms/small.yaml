vms:
  small: { memory: 1.5G, placement: { prefer: n2 } }
