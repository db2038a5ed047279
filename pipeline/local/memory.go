package local

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// machineMemory returns the number of bytes that this process may use: the minimum of GOMEMLIMIT, the limits of its
// cgroups, and half of the machine's available memory. It also sets the garbage collector's memory limit to that
// value, unless a limit is already set.
func machineMemory() int64 {
	limit, available := debug.SetMemoryLimit(-1), systemMemory(os.DirFS("/"))
	if limit == 1<<63-1 {
		debug.SetMemoryLimit(available)
	}
	return min(limit, available)
}

func systemMemory(root fs.FS) int64 {
	const unknown = 2 << 30
	limit := int64(unknown)
	if info, err := fs.ReadFile(root, "proc/meminfo"); err == nil {
		_, rest, _ := bytes.Cut(info, []byte("MemAvailable:"))
		if kib, _, ok := strings.Cut(string(rest), "kB"); ok {
			limit = parseIntOr(kib, unknown>>9) << 10 / 2
		}
	}
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // a system without cgroups has no limits
	for line := range strings.Lines(string(groups)) {
		dir, file := "sys/fs/cgroup", "memory.max"
		_, group, ok := strings.Cut(strings.TrimSpace(line), "::")
		if !ok {
			dir, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
			_, group, ok = strings.Cut(strings.TrimSpace(line), ":memory:")
		}
		for ; ok; group, ok = path.Dir(group), len(group) > 1 {
			if text, err := fs.ReadFile(root, path.Join(dir, group, file)); err == nil {
				limit = min(limit, parseIntOr(string(text), 1<<62)/10*9) // leave a tenth for the binary's code, which also counts against the limit
			}
		}
	}
	return limit
}

func parseIntOr(text string, fallback int64) int64 {
	if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil {
		return n
	}
	return fallback
}

// memoryOfEachSlice divides half of the process's memory. Auxiliary slices get none, because a local run has none.
func memoryOfEachSlice(p *plan.Plan) int64 {
	var sharing int64
	for i := range p.Slices {
		if !p.Slices[i].IsAuxiliary() {
			sharing++
		}
	}
	return machineMemory() / 2 / max(sharing, 1)
}
