#cloud-config
users: [default, {name: anna}]
runcmd:
  - [touch, /run/done]
