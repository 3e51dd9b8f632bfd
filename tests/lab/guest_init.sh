#!/bin/busybox sh
# Pid 1 of a lab guest. It starts the guest agent first, because the tests consider a guest to be up
# when its agent responds. It then writes a heartbeat to its disk once a second, from which
# clusterlab/heartbeat.py detects two writers. Prefer shell builtins: fork is slow under emulation.

export PATH=/bin:/sbin
/bin/busybox mount -t devtmpfs dev /dev
/bin/busybox mount -t proc proc /proc
/bin/busybox mount -t sysfs sys /sys
/bin/busybox --install -s /bin

load() {
  while read -r module; do insmod "$module" 2>/dev/null; done < "$1"
}

# The host sends the name of the port some time after the module is loaded.
start_agent() {
  while :; do
    for entry in /sys/class/virtio-ports/*; do
      name=
      [ -e "$entry/name" ] && read -r name < "$entry/name"
      if [ "$name" = org.qemu.guest_agent.0 ]; then
        exec qemu-ga -m virtio-serial -p "/dev/${entry##*/}" -t /run < /dev/null
      fi
    done
    sleep 0.05
  done
}

load /modules/agent
start_agent > /dev/console 2>&1 &

load /modules/other
acpid -d < /dev/null > /dev/null 2>&1 &

# With ip4=ADDRESS on the kernel command line, configure the network and start a web server.
for argument in $(cat /proc/cmdline); do
  case $argument in
    ip4=*)
      ip link set lo up
      ip link set eth0 up
      ip addr add "${argument#ip4=}/24" dev eth0
      echo ok > /www/healthz
      httpd -p 80 -h /www
      ;;
  esac
done

# The disk has 64 regions of two blocks. The random boot id selects a region, so a second guest on
# the same disk probably uses another one. The blocks are written alternately, so a torn write
# cannot destroy the last complete record.
read -r boot < /proc/sys/kernel/random/boot_id
first=${boot%"${boot#??}"}
region=$((0x$first % 64))
counter=0
echo "guest up, boot $boot"
while :; do
  read -r uptime rest < /proc/uptime
  if [ -b /dev/vda ]; then
    # The counter is at both ends of the record, so that a reader can detect a torn write.
    printf 'clusterd-lab %s %s %s %s\n%0512d' "$counter" "$boot" "$uptime" "$counter" 0 |
      dd of=/dev/vda bs=512 count=1 seek=$((region * 2 + counter % 2)) conv=notrunc,fsync \
        2>/dev/null
    counter=$((counter + 1))
  fi
  sleep 1
done
