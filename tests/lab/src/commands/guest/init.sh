#!/busybox/busybox sh
# Init process of a test VM. The first serial port is the console, the second carries a tar archive
# of the files that the test steps wrote, and the third carries the result. If this script fails,
# the VM stops without a result.
set -e
. /settings
/busybox/busybox --install -s /busybox
export PATH="$PATH:/usr/sbin:/sbin:/busybox" NO_COLOR=1
mkdir -p /dev /etc /proc /run /sys /tmp /var "$here" "$lab" "$target"
ln -s /run /var/run
mount -t devtmpfs dev /dev
mount -t proc proc /proc
mount -t sysfs sys /sys
echo root:x:0:0::/:/bin/sh >/etc/passwd
echo root:x:0: >/etc/group
# Without a machine ID, daemons do not extend each other's leases, and a takeover waits as long as
# it does without the nftables fence.
tr -d - </proc/sys/kernel/random/uuid >/etc/machine-id
stty -opost
uname -sr

result=passed
step() {
    "$@" </dev/null || result=failed
}
cd "$here"
touch /begun
sleep 1
. /steps

cd "$target"
find . -type f -newer /begun >/written
if [ -s /written ]; then
    stty -F /dev/ttyS1 raw
    tr '\n' '\0' </written | xargs -0 tar -c >/dev/ttyS1
fi
echo $result >/dev/ttyS2
# stty blocks until the console output has been flushed.
stty opost
reboot -f
