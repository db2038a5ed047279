# Starts slapd and SSSD with the files that StartDirectory has written to the working directory. It runs as PID 1 in new
# mount, network and PID namespaces, so the host's name service is untouched, and all daemons die when it exits. It
# prints "ready" when SSSD answers.
#
# Argument: the directory with the unpacked packages.
set -e
root=$1
ip link set lo up
cp -a "$root"/lib/x86_64-linux-gnu/lib* usr/lib/x86_64-linux-gnu/
mount -t overlay overlay -o "lowerdir=$PWD/usr:$root/usr:/usr" /usr
mount -t overlay overlay -o "lowerdir=$PWD/etc:/etc" /etc
for dir in /run /var/lib /var/log; do mount -t tmpfs tmpfs $dir; done
mkdir -p /run/dbus /var/lib/sss/{db,mc,pipes/private,pubconf} /var/log/sssd

slapadd -f slapd.conf -l entries.ldif
slapd -f slapd.conf -h ldap://127.0.0.1
dbus-daemon --config-file=bus.conf --fork
sssd --interactive --logger=stderr >&2 &
# sssctl would create the configuration database too, and break SSSD's start. That is over once the socket exists.
until [ -S /var/lib/sss/pipes/nss ] && sssctl domain-list >/dev/null 2>&1; do
	kill -0 $!
	sleep 0.1
done
echo ready
wait
