package sandbox

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// Offsets in struct seccomp_data (seccomp(2)); arguments are little-endian 64 bit.
const (
	offNr   = 0
	offArch = 4
	offArg0 = 16
	offArg1 = 24
	offArg2 = 32
)

// Filter is the system call filter of a kind of slice.
func Filter(kind Kind) ([]unix.SockFilter, error) {
	prog, err := instructions(kind)
	if err != nil {
		return nil, err
	}
	raw, err := bpf.Assemble(prog)
	if err != nil {
		return nil, fmt.Errorf("system call filter: %w", err)
	}
	out := make([]unix.SockFilter, len(raw))
	for i, r := range raw {
		out[i] = unix.SockFilter{Code: r.Op, Jt: r.Jt, Jf: r.Jf, K: r.K}
	}
	return out, nil
}

var allow = bpf.RetConstant{Val: unix.SECCOMP_RET_ALLOW}

func errno(e unix.Errno) bpf.Instruction {
	return bpf.RetConstant{Val: unix.SECCOMP_RET_ERRNO | uint32(e)}
}

// judge is what becomes of some system calls: instructions that end in a verdict. Its value is an index in
// judges.
type judge int

const (
	unknown judge = iota // the zero value: all calls that no list has
	allowing
	refusing
	cloning
	opening
	requesting
)

// judges returns the instructions of each judge. The number of the call is in the accumulator.
func judges(kind Kind) [][]bpf.Instruction {
	all := [][]bpf.Instruction{
		unknown:  {errno(unix.ENOSYS)},
		allowing: {allow},
		refusing: {errno(unix.EPERM)},
		cloning: {
			bpf.LoadAbsolute{Off: offArg0, Size: 4},
			bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: newNamespaces, SkipTrue: 1},
			allow,
			errno(unix.EPERM),
		},
		opening:    oneOf(offArg0, families[:], errno(unix.EAFNOSUPPORT)),
		requesting: oneOf(offArg1, requests[:], errno(unix.ENOTTY)),
	}
	if !kind.OfPipeline() {
		// getifaddrs(3) needs NETLINK_ROUTE. Without capabilities it can only read, and only the slice's own network.
		routes := oneOf(offArg2, []uint32{unix.NETLINK_ROUTE}, errno(unix.EPROTONOSUPPORT))
		all[opening] = slices.Concat([]bpf.Instruction{
			bpf.LoadAbsolute{Off: offArg0, Size: 4},
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.AF_NETLINK, SkipFalse: uint8(len(routes))},
		}, routes, all[opening])
		all[requesting] = oneOf(offArg1, slices.Concat(requests[:], programRequests[:]), errno(unix.ENOTTY))
	}
	if kind == GPUPipeline || kind == GPUProgram || kind == NestingProgram {
		all[requesting] = all[allowing]
	}
	if kind == NestingProgram { // A network of its own would open the kernel's packet filter to it.
		all[cloning][1] = bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: unix.CLONE_NEWNET, SkipTrue: 1}
	}
	return all
}

// oneOf allows a call whose argument is in the list.
func oneOf(arg uint32, list []uint32, refusal bpf.Instruction) []bpf.Instruction {
	out := []bpf.Instruction{bpf.LoadAbsolute{Off: arg, Size: 4}}
	for i, v := range list {
		out = append(out, bpf.JumpIf{Cond: bpf.JumpEqual, Val: v, SkipTrue: uint8(len(list) - i)})
	}
	return append(out, refusal, allow)
}

func instructions(kind Kind) ([]bpf.Instruction, error) {
	calls, ok := allowed[kind]
	if !ok {
		return nil, fmt.Errorf("%q is no kind of slice", kind)
	}
	// clone3 is in no list: it passes its flags in memory, which a filter cannot read, and on ENOSYS
	// everyone falls back to clone.
	of := map[uint32]judge{unix.SYS_CLONE: cloning, unix.SYS_SOCKET: opening, unix.SYS_IOCTL: requesting}
	for _, nr := range privileged {
		of[nr] = refusing
	}
	for _, nr := range calls {
		of[nr] = allowing
	}
	if kind == NestingProgram {
		of[unix.SYS_UNSHARE] = cloning
	}
	decision, err := decide(ranges(of), judges(kind))
	if err != nil {
		return nil, fmt.Errorf("system call filter of %q: %w", kind, err)
	}
	return append([]bpf.Instruction{
		bpf.LoadAbsolute{Off: offArch, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: auditArch, SkipTrue: 1},
		bpf.RetConstant{Val: unix.SECCOMP_RET_KILL_PROCESS}, // 32-bit calls have other numbers
		bpf.LoadAbsolute{Off: offNr, Size: 4},
	}, decision...), nil
}

// span is a range of numbers of system calls with one judge. It ends where the next one begins.
type span struct {
	first uint32
	judge judge
}

// ranges covers all numbers, those of x32 included, which no list has.
func ranges(of map[uint32]judge) []span {
	var out []span
	add := func(first uint32, j judge) {
		if len(out) == 0 || out[len(out)-1].judge != j {
			out = append(out, span{first, j})
		}
	}
	next := uint32(0)
	for _, nr := range slices.Sorted(maps.Keys(of)) {
		if nr > next {
			add(next, unknown)
		}
		add(nr, of[nr])
		next = nr + 1
	}
	add(next, unknown)
	return out
}

// decide finds the judge of the number in the accumulator by halves, one comparison each. The size of a
// filter and its depth cost time at each start of a slice: the kernel compiles it, and then tries it on
// every call that exists (seccomp_cache_prepare).
func decide(spans []span, judges [][]bpf.Instruction) ([]bpf.Instruction, error) {
	// A comparison leads to the place of another one, or to a judge, which is written as ^judge.
	type comparison struct {
		val       uint32
		low, high int
	}
	var tree []comparison
	var place func(in []span) int
	place = func(in []span) int {
		if len(in) == 1 {
			return ^int(in[0].judge)
		}
		at, half := len(tree), len(in)/2
		tree = append(tree, comparison{val: in[half].first})
		low, high := place(in[:half]), place(in[half:])
		tree[at].low, tree[at].high = low, high
		return at
	}
	place(spans)

	starts, end := make([]int, len(judges)), len(tree)
	for i, j := range judges {
		starts[i], end = end, end+len(j)
	}
	skip := func(from, to int) int {
		if to < 0 {
			to = starts[^to]
		}
		return to - from - 1
	}
	prog := make([]bpf.Instruction, 0, end)
	for at, c := range tree {
		low, high := skip(at, c.low), skip(at, c.high)
		if max(low, high) > math.MaxUint8 {
			return nil, fmt.Errorf("%d comparisons are too many for the jumps of a filter", len(tree))
		}
		prog = append(prog, bpf.JumpIf{Cond: bpf.JumpGreaterOrEqual, Val: c.val, SkipTrue: uint8(high), SkipFalse: uint8(low)})
	}
	for _, j := range judges {
		prog = append(prog, j...)
	}
	return prog, nil
}
