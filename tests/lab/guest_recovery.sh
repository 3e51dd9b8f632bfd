#!/bin/busybox sh
# shellcheck shell=dash
# Runs as pid 1 before guest_init.sh, in a guest that has lost power. The first line of the disk vdb
# gives the state of its data:
#
#   corrupt         The guest boots, but its web server does not start.
#   dirty SECONDS   The guest writes to vdb for this long, before it starts its guest agent.

export PATH=/bin:/sbin
/bin/busybox --install -s /bin
mount -t devtmpfs dev /dev
while read -r module; do insmod "$module" 2>/dev/null; done < /modules/agent
while read -r module; do insmod "$module" 2>/dev/null; done < /modules/other
until [ -b /dev/vdb ]; do sleep 0.1; done

# For the `repair` command of docs/guide/health.md.
mkdir -p /usr/bin
printf '#!/bin/sh\nexec httpd -p 80 -h /www\n' > /usr/bin/systemctl
chmod +x /usr/bin/systemctl

dd if=/dev/vdb count=1 2>/dev/null | tr -d '\0' > /run/state
read -r state seconds < /run/state
case $state in
  corrupt)
    echo "The data is corrupt, so the web server cannot start." > /dev/tty0
    rmdir /www
    ;;
  dirty)
    end=$(($(date +%s) + seconds))
    while [ "$(date +%s)" -le "$end" ]; do
      printf '\rRepairing the data, %4d s left.' $((end - $(date +%s))) > /dev/tty0
      dd if=/dev/urandom of=/dev/vdb seek=1 count=8 conv=fsync 2>/dev/null
      sleep 2
    done
    ;;
esac
umount /dev
exec /init
