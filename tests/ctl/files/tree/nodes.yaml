nodes:
  n1: &host { capacity: { memory: 16G, vcpus: 8 } }
  n2: *host
