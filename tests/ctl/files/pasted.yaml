nodes:
  n1:
    lables: { rack: a }
    role: “worker”
    provides:
      – san
fence_devices:
  bmc: { agent: fence_ipmilan, options: { ip: 192.0.2.1 } }
