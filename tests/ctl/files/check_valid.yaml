cluster: { name: prod }
nodes:
  n1: {}
  n2: {}
  n3: {}
vms:
  web: { domain: domains/web.xml }
