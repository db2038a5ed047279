package sandbox

import (
	"encoding/binary"
	"slices"
	"testing"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// verdict runs the filter on one system call, as seccomp(2) describes its input. arg is the argument
// that is judged, if one is.
func verdict(t *testing.T, vm *bpf.VM, arch, nr, arg uint32) uint32 {
	t.Helper()
	in := make([]byte, 64)
	// The virtual machine reads packets, which are big-endian; the kernel's own order is that
	// of the machine, and low halves of arguments come first.
	binary.BigEndian.PutUint32(in[offNr:], nr)
	binary.BigEndian.PutUint32(in[offArch:], arch)
	at := offArg0
	if nr == unix.SYS_IOCTL {
		at = offArg1
	}
	binary.BigEndian.PutUint32(in[at:], arg)
	out, err := vm.Run(in)
	if err != nil {
		t.Fatal(err)
	}
	return uint32(out)
}

func TestFilter(t *testing.T) {
	prog, err := instructions(Pipeline)
	if err != nil {
		t.Fatal(err)
	}
	vm, err := bpf.NewVM(prog)
	if err != nil {
		t.Fatal(err)
	}
	const allow = unix.SECCOMP_RET_ALLOW
	refuse := func(e uint32) uint32 { return unix.SECCOMP_RET_ERRNO | e }
	for nr := range uint32(1024) {
		want := refuse(uint32(unix.ENOSYS))
		switch {
		case slices.Contains(allowed[Pipeline], nr):
			want = allow
			if slices.Contains(privileged[:], nr) {
				t.Errorf("call %d is allowed and refused", nr)
			}
		case slices.Contains(privileged[:], nr):
			want = refuse(uint32(unix.EPERM))
		case nr == unix.SYS_CLONE: // without flags
			want = allow
		case nr == unix.SYS_SOCKET: // with family 0
			want = refuse(uint32(unix.EAFNOSUPPORT))
		case nr == unix.SYS_IOCTL: // with request 0
			want = refuse(uint32(unix.ENOTTY))
		}
		if got := verdict(t, vm, auditArch, nr, 0); got != want {
			t.Errorf("call %d: %#x, want %#x", nr, got, want)
		}
	}
	if _, err := Filter("none"); err == nil {
		t.Error("a kind that does not exist has a filter")
	}
	for _, c := range []struct {
		name          string
		arch, nr, arg uint32
		want          uint32
	}{
		{"a call of another architecture", 0x40000003, unix.SYS_READ, 0, unix.SECCOMP_RET_KILL_PROCESS},
		{"x32", auditArch, 0x40000000 | unix.SYS_READ, 0, refuse(uint32(unix.ENOSYS))},
		{"the last number", auditArch, ^uint32(0), 0, refuse(uint32(unix.ENOSYS))},
		{"a thread", auditArch, unix.SYS_CLONE, unix.CLONE_VM | unix.CLONE_THREAD, allow},
		{"a user namespace", auditArch, unix.SYS_CLONE, unix.CLONE_VM | unix.CLONE_NEWUSER, refuse(uint32(unix.EPERM))},
		{"a network namespace", auditArch, unix.SYS_CLONE, unix.CLONE_NEWNET, refuse(uint32(unix.EPERM))},
		{"a local socket", auditArch, unix.SYS_SOCKET, unix.AF_UNIX, allow},
		{"an IPv4 socket", auditArch, unix.SYS_SOCKET, unix.AF_INET, allow},
		{"an IPv6 socket", auditArch, unix.SYS_SOCKET, unix.AF_INET6, allow},
		{"a socket to the hypervisor", auditArch, unix.SYS_SOCKET, unix.AF_VSOCK, refuse(uint32(unix.EAFNOSUPPORT))},
		{"is it a terminal", auditArch, unix.SYS_IOCTL, unix.TCGETS, allow},
		{"type into a terminal", auditArch, unix.SYS_IOCTL, unix.TIOCSTI, refuse(uint32(unix.ENOTTY))},
		{"a network interface's flags", auditArch, unix.SYS_IOCTL, unix.SIOCGIFFLAGS, refuse(uint32(unix.ENOTTY))},
		{"a netlink socket", auditArch, unix.SYS_SOCKET, unix.AF_NETLINK, refuse(uint32(unix.EAFNOSUPPORT))},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := verdict(t, vm, c.arch, c.nr, c.arg); got != c.want {
				t.Errorf("%#x, want %#x", got, c.want)
			}
		})
	}
}

func TestAGPUWidensOnlyIoctl(t *testing.T) {
	var vms []*bpf.VM
	for _, kind := range []Kind{Pipeline, GPUPipeline} {
		prog, err := instructions(kind)
		if err != nil {
			t.Fatal(err)
		}
		vm, err := bpf.NewVM(prog)
		if err != nil {
			t.Fatal(err)
		}
		vms = append(vms, vm)
	}
	for nr := range uint32(1024) {
		for _, arg := range []uint32{0, unix.AF_NETLINK, unix.CLONE_NEWUSER} {
			without, with := verdict(t, vms[0], auditArch, nr, arg), verdict(t, vms[1], auditArch, nr, arg)
			if (without != with) != (nr == unix.SYS_IOCTL) {
				t.Errorf("call %d with %#x: %#x without a GPU, and %#x with one", nr, arg, without, with)
			}
		}
	}
}

func TestRanges(t *testing.T) {
	for _, c := range []struct {
		name string
		in   map[uint32]judge
		want []span
	}{
		{"none", nil, []span{{0, unknown}}},
		{"the first", map[uint32]judge{0: allowing}, []span{{0, allowing}, {1, unknown}}},
		{"neighbours", map[uint32]judge{7: allowing, 8: allowing, 9: refusing}, []span{{0, unknown}, {7, allowing}, {9, refusing}, {10, unknown}}},
		{"apart", map[uint32]judge{1: allowing, 3: allowing}, []span{{0, unknown}, {1, allowing}, {2, unknown}, {3, allowing}, {4, unknown}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := ranges(c.in); !slices.Equal(got, c.want) {
				t.Errorf("%v, want %v", got, c.want)
			}
		})
	}
}

// TestFilterIsBounded: a conditional jump of a filter leads over 255 instructions at most.
func TestFilterIsBounded(t *testing.T) {
	of := map[uint32]judge{}
	for nr := range uint32(300) {
		of[nr*2] = allowing
	}
	if _, err := decide(ranges(of), judges(Pipeline)); err == nil {
		t.Error("a filter of 600 comparisons was made")
	}
}
