package sandbox

import (
	"fmt"
	"math"
	"slices"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/mapsx"
)

// Offsets in struct seccomp_data (seccomp(2)). Arguments are 64-bit little-endian values.
const (
	offNr   = 0
	offArch = 4
	offArg0 = 16
	offArg1 = 24
	offArg2 = 32
)

// Filter returns the seccomp filter for a slice kind.
func Filter(kind Kind) ([]unix.SockFilter, error) {
	prog, err := filterProgram(kind)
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

// rule selects how the filter handles a group of system calls. It is an index into the result of ruleBodies, where
// each entry is a sequence of instructions that ends in a verdict.
type rule int

const (
	ruleUnlisted rule = iota // the zero value, for system calls that are not in any list
	ruleAllow
	ruleDeny
	ruleClone
	ruleSocket
	ruleIoctl
)

// ruleBodies returns the instructions for each rule. On entry, the accumulator holds the system call number.
func ruleBodies(kind Kind) [][]bpf.Instruction {
	bodies := [][]bpf.Instruction{
		ruleUnlisted: {errno(unix.ENOSYS)},
		ruleAllow:    {allow},
		ruleDeny:     {errno(unix.EPERM)},
		ruleClone: {
			bpf.LoadAbsolute{Off: offArg0, Size: 4},
			bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: newNamespaces, SkipTrue: 1},
			allow,
			errno(unix.EPERM),
		},
		ruleSocket: allowIfOneOf(offArg0, socketFamilies[:], errno(unix.EAFNOSUPPORT)),
		ruleIoctl:  allowIfOneOf(offArg1, allowedIoctls[:], errno(unix.ENOTTY)),
	}
	if !kind.IsPipeline() {
		// getifaddrs(3) needs NETLINK_ROUTE. Without capabilities, such a socket is read-only and sees only the
		// slice's own network.
		routes := allowIfOneOf(offArg2, []uint32{unix.NETLINK_ROUTE}, errno(unix.EPROTONOSUPPORT))
		bodies[ruleSocket] = slices.Concat([]bpf.Instruction{
			bpf.LoadAbsolute{Off: offArg0, Size: 4},
			bpf.JumpIf{Cond: bpf.JumpEqual, Val: unix.AF_NETLINK, SkipFalse: uint8(len(routes))},
		}, routes, bodies[ruleSocket])
		bodies[ruleIoctl] = allowIfOneOf(offArg1, slices.Concat(allowedIoctls[:], programIoctls[:]), errno(unix.ENOTTY))
	}
	if kind.IsGPUPipeline() || kind == GPUProgram || kind == NestingProgram {
		bodies[ruleIoctl] = bodies[ruleAllow]
	}
	if kind == NestingProgram { // A new network namespace would expose the kernel's packet filter to the slice.
		bodies[ruleClone][1] = bpf.JumpIf{Cond: bpf.JumpBitsSet, Val: unix.CLONE_NEWNET, SkipTrue: 1}
	}
	return bodies
}

// allowIfOneOf returns instructions that allow a system call if the given argument is in the list.
func allowIfOneOf(arg uint32, list []uint32, deny bpf.Instruction) []bpf.Instruction {
	out := []bpf.Instruction{bpf.LoadAbsolute{Off: arg, Size: 4}}
	for i, v := range list {
		out = append(out, bpf.JumpIf{Cond: bpf.JumpEqual, Val: v, SkipTrue: uint8(len(list) - i)})
	}
	return append(out, deny, allow)
}

func filterProgram(kind Kind) ([]bpf.Instruction, error) {
	calls, ok := allowedCalls[kind]
	if !ok {
		return nil, fmt.Errorf("unknown slice kind %q", kind)
	}
	// clone3 is deliberately unlisted. It passes its flags in memory, which a filter cannot read, and callers fall
	// back to clone on ENOSYS.
	rules := map[uint32]rule{unix.SYS_CLONE: ruleClone, unix.SYS_SOCKET: ruleSocket, unix.SYS_IOCTL: ruleIoctl}
	for _, nr := range privilegedCalls {
		rules[nr] = ruleDeny
	}
	for _, nr := range calls {
		rules[nr] = ruleAllow
	}
	if kind == NestingProgram {
		rules[unix.SYS_UNSHARE] = ruleClone
	}
	decision, err := binarySearch(syscallRanges(rules), ruleBodies(kind))
	if err != nil {
		return nil, fmt.Errorf("system call filter for %q: %w", kind, err)
	}
	return append([]bpf.Instruction{
		bpf.LoadAbsolute{Off: offArch, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: auditArch, SkipTrue: 1},
		bpf.RetConstant{Val: unix.SECCOMP_RET_KILL_PROCESS}, // 32-bit system calls use different numbers
		bpf.LoadAbsolute{Off: offNr, Size: 4},
	}, decision...), nil
}

// syscallRange is a range of system call numbers that share a rule. It ends where the next range begins.
type syscallRange struct {
	first uint32
	rule  rule
}

// syscallRanges returns ranges that cover all system call numbers, including the x32 numbers, which are all
// unlisted.
func syscallRanges(rules map[uint32]rule) []syscallRange {
	var out []syscallRange
	add := func(first uint32, r rule) {
		if len(out) == 0 || out[len(out)-1].rule != r {
			out = append(out, syscallRange{first, r})
		}
	}
	next := uint32(0)
	for nr, rule := range mapsx.Sorted(rules) {
		if nr > next {
			add(next, ruleUnlisted)
		}
		add(nr, rule)
		next = nr + 1
	}
	add(next, ruleUnlisted)
	return out
}

// binarySearch returns instructions that find the rule for the number in the accumulator by binary search, with one
// comparison per step. A large or deep filter would slow the start of every slice. When the filter is installed, the
// kernel compiles it and then evaluates it once for every system call number (seccomp_cache_prepare).
func binarySearch(ranges []syscallRange, bodies [][]bpf.Instruction) ([]bpf.Instruction, error) {
	// Each branch of a comparison is either the index of another comparison or a rule, encoded as ^rule.
	type comparison struct {
		val       uint32
		low, high int
	}
	var tree []comparison
	var addNode func(subset []syscallRange) int
	addNode = func(subset []syscallRange) int {
		if len(subset) == 1 {
			return ^int(subset[0].rule)
		}
		index, half := len(tree), len(subset)/2
		tree = append(tree, comparison{val: subset[half].first})
		low, high := addNode(subset[:half]), addNode(subset[half:])
		tree[index].low, tree[index].high = low, high
		return index
	}
	addNode(ranges)

	starts, end := make([]int, len(bodies)), len(tree)
	for i, body := range bodies {
		starts[i], end = end, end+len(body)
	}
	skip := func(from, to int) int {
		if to < 0 {
			to = starts[^to]
		}
		return to - from - 1
	}
	prog := make([]bpf.Instruction, 0, end)
	for index, c := range tree {
		low, high := skip(index, c.low), skip(index, c.high)
		if max(low, high) > math.MaxUint8 {
			return nil, fmt.Errorf("%d comparisons exceed the range of a BPF jump", len(tree))
		}
		prog = append(prog, bpf.JumpIf{Cond: bpf.JumpGreaterOrEqual, Val: c.val, SkipTrue: uint8(high), SkipFalse: uint8(low)})
	}
	for _, body := range bodies {
		prog = append(prog, body...)
	}
	return prog, nil
}
