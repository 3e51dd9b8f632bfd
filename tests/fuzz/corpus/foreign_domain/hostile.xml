<domain type='kvm' xmlns:qemu='http://libvirt.org/schemas/domain/qemu/1.0'>
  <name>web1</name>
  <uuid>7d0c6b1e-5a0f-4f4e-9d5e-000000000002</uuid>
  <memory unit='KiB'>4194304</memory>
  <os><type>hvm</type><kernel>/etc/shadow</kernel><nvram>/etc/passwd</nvram></os>
  <devices>
    <disk type='file' device='disk'>
      <driver name='qemu' type='qcow2'/><source file='/etc/shadow'/>
      <backingStore type='block'><source dev='/dev/sda'/></backingStore>
      <target dev='vda' bus='virtio'/>
    </disk>
    <disk type='block' device='cdrom'><source dev='/dev/sda'/><target dev='sda' bus='scsi'/></disk>
    <controller type='scsi' index='0' model='virtio-scsi'/>
    <filesystem type='mount'><source dir='/'/><target dir='root'/></filesystem>
    <interface type='ethernet'><script path='/tmp/script'/></interface>
    <serial type='file'><source path='/etc/cron.d/job'/><log file='/etc/motd'/></serial>
    <channel type='unix'><source path='/run/x'/><target type='virtio' name='a'/></channel>
    <graphics type='vnc' socket='/run/y'><listen type='socket' socket='/run/y'/></graphics>
    <tpm><backend type='passthrough'><device path='/dev/tpm0'/></backend></tpm>
    <hostdev mode='subsystem' type='pci'><source><address bus='1'/></source></hostdev>
  </devices>
  <qemu:commandline><qemu:arg value='-plugin'/></qemu:commandline>
</domain>
