#!/busybox/busybox sh
# Process 1 of a guest. The first serial port is its console, the second takes the files that the
# steps have written, and the third the result. If this script fails, the guest ends without a result.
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
# Without it, daemons do not vouch for one another, and wait as long as without the fence.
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
# This waits until the console has sent everything.
stty opost
reboot -f
