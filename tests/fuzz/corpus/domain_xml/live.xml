<?xml version='1.0' encoding='UTF-8'?>
<domain type='qemu' id='3'>
  <name>web1</name>
  <uuid>7d0c6b1e-5a0f-4f4e-9d5e-000000000002</uuid>
  <metadata><clusterd:operation xmlns:clusterd='urn:clusterd:metadata:1' epoch='3' index='41' generation='2'/></metadata>
  <memory unit='KiB'>4194304</memory>
  <os><type>hvm</type></os>
  <on_crash>coredump-restart</on_crash>
  <devices>
    <disk type='network'><source protocol='rbd' name='pool/web1'/></disk>
    <disk type='volume'><source pool='p' volume='v'/><shareable/></disk>
    <interface type='network'><mac address='52:54:00:12:00:02'/></interface>
    <channel type='unix'><target name='org.qemu.guest_agent.0' state='connected'/></channel>
  </devices>
</domain>
