package sandbox

import (
	"os"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/netpol"
)

// terminals gives the slice pseudo-terminals of its own. It cannot open those of the host.
func (b *builder) terminals(root value) {
	b.attachAt(root, b.newFS("devpts", "ptmxmode=0666", "mode=0600", "max=128"), "/dev/pts")
	b.do("make /dev/ptmx", unix.SYS_SYMLINKAT, b.text("pts/ptmx"), root, b.text("dev/ptmx"))
	b.do("make /dev/tty", unix.SYS_MKNODAT, root, b.text("dev/tty"), num(unix.S_IFREG|0o444), num(0))
	b.attach("/dev/tty", b.bind("/dev/tty", 0), root, "dev/tty")
}

// hostNetwork describes the slice's network to its programs. MPI libraries take the names of the interfaces from the
// links in /sys/class/net, and ask the kernel for the rest. A real sysfs would show all devices of the host.
func (b *builder) hostNetwork(root value) {
	const hosts = "/etc/hosts"
	if info, err := os.Lstat(hosts); b.s.Host.Hosts != "" && err == nil && info.Mode().IsRegular() {
		b.replaceFile(root, hosts, b.s.Host.Hosts)
	}
	for _, dir := range []string{"sys", "sys/class", "sys/class/net", "sys/devices", "sys/devices/virtual", "sys/devices/virtual/net"} {
		b.mkdir(root, dir)
		b.may(unix.EEXIST)
	}
	names := []string{"lo"}
	if b.s.Netns != nil {
		names = append(names, netpol.SliceDevice)
	}
	for _, name := range names {
		b.mkdir(root, "sys/devices/virtual/net/"+name)
		b.do("list "+name, unix.SYS_SYMLINKAT, b.text("../../devices/virtual/net/"+name), root, b.text("sys/class/net/"+name))
	}
}
