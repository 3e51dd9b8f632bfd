<domain type='kvm'>
  <name>piped</name>
  <uuid>00000000-0000-4000-8000-000000000001</uuid>
  <memory unit='GiB'>1</memory>
  <os><type>hvm</type></os>
</domain>
