#!/bin/busybox sh
# Pid 1 of a lab guest. It starts the guest agent first, because the tests consider a guest to be up
# when its agent responds. Once a second, it then writes a heartbeat, from which
# clusterlab/heartbeat.py detects two writers, and a record, from which clusterlab/records.py
# detects lost writes. Prefer shell builtins: fork is slow under emulation.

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

# Prints the first address in the cloud-init data; see busybox_disk in clusterlab/generated_vms.py.
seed_address() {
  load /modules/seed
  mkdir /seed
  until mount -rt iso9660 /dev/sda /seed 2>/dev/null; do sleep 0.1; done
  sed -n 's/^ *addresses:[^0-9]*\([0-9.]*\).*/\1/p;T;q' /seed/network-config
}

# With ip4=ADDRESS or ip4=seed on the kernel command line, configure the network and start a web
# server. A guest that boots from its disk needs heartbeat=off, since the heartbeats would replace
# its boot sector.
heartbeat=on
for argument in $(cat /proc/cmdline); do
  case $argument in
    heartbeat=off) heartbeat= ;;
    ip4=*)
      address=${argument#ip4=}
      [ "$address" != seed ] || address=$(seed_address)
      ip link set lo up
      ip link set eth0 up
      ip addr add "$address/24" dev eth0
      echo ok > /www/healthz
      httpd -p 80 -h /www
      [ ! -x /write_server ] || /write_server &
      ;;
  esac
done

# The disk has 64 regions of two blocks. The random boot id selects a region, so a second guest on
# the same disk probably uses another one. The blocks are written alternately, so a torn write
# cannot destroy the last complete record.
write_heartbeat() {
  read -r uptime rest < /proc/uptime
  # The counter is at both ends of the record, so that a reader can detect a torn write.
  printf 'clusterd-lab %s %s %s %s\n%0512d' "$counter" "$boot" "$uptime" "$counter" 0 > /run/block
  dd if=/run/block of=/dev/vda bs=512 count=1 seek=$((region * 2 + counter % 2)) \
    conv=notrunc,fsync 2>/dev/null
  counter=$((counter + 1))
}

# Sets `number` to the number of records on the disk $1. Fails if the disk cannot be read.
count_records() {
  number=0
  while :; do
    bytes=$(set -o pipefail
      dd if="/dev/$1" bs=65536 skip=$((1 + number / 1024)) count=1 2>/dev/null |
        tr -d '\0' | wc -c) || return 1
    number=$((number + bytes / 64))
    [ "$bytes" = 65536 ] || return 0
  done
}

# Appends a record of 64 bytes to the disk $1, and acknowledges it once it is flushed. The records
# follow the 64 KiB of heartbeats. clusterlab/records.py checks them.
write_record() {
  read -r sequence < "/sys/block/$1/diskseq" || return  # differs for a new disk of the same name
  eval "number=\$next_$sequence"
  [ -n "$number" ] || count_records "$1" || return
  printf 'record %010d %s %08x\n' "$number" "$boot" \
    $(((0x${boot:0:7} + number * 2654435761) % 4294967296)) > /run/block
  # If the disk has just been unplugged, dd creates a regular file, which is removed again.
  if dd if=/run/block of="/dev/$1" bs=64 seek=$((1024 + number)) conv=notrunc,fsync 2>/dev/null &&
    [ -b "/dev/$1" ]
  then
    echo "ack $1 $number $boot" >&9
    eval "next_$sequence=$((number + 1))"
  else
    unset "next_$sequence"
    [ -f "/dev/$1" ] && rm "/dev/$1"
  fi
}

# The port stays open, as a guest agent's does. libvirt rewrites its status file at every open.
write_records() {
  for entry in /sys/class/virtio-ports/*/name; do
    [ -z "$acks" ] && [ -e "$entry" ] && read -r name < "$entry" &&
      [ "$name" = clusterlab.acks ] && entry=${entry%/name} && acks=/dev/${entry##*/} &&
      { command exec 9> "$acks" || acks=; }
  done
  [ -n "$acks" ] || return
  for disk in vda vdb vdc vdd; do
    [ -b "/dev/$disk" ] && read -r read_only < "/sys/block/$disk/ro" && [ "$read_only" = 0 ] &&
      write_record "$disk"
  done
}

read -r boot < /proc/sys/kernel/random/boot_id
region=$((0x${boot:0:2} % 64))
counter=0
acks=
mkfifo /run/silent
echo "guest up, boot $boot"
while :; do
  write_records
  [ -n "$heartbeat" ] && [ -b /dev/vda ] && write_heartbeat
  read -r -t 1 rest <> /run/silent  # sleeps without a fork
done
