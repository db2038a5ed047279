package engine

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"
)

// machineMemory returns the bytes that this process may take: the least of GOMEMLIMIT, the limits of its cgroups and half
// of the machine's available memory. It gives the collector the same limit, unless that has one.
func machineMemory() int64 {
	limit, most := debug.SetMemoryLimit(-1), systemMemory(os.DirFS("/"))
	if limit == 1<<63-1 {
		debug.SetMemoryLimit(most)
	}
	return min(limit, most)
}

func systemMemory(root fs.FS) int64 {
	const unknown = 2 << 30
	most := int64(unknown)
	if info, err := fs.ReadFile(root, "proc/meminfo"); err == nil {
		_, rest, _ := bytes.Cut(info, []byte("MemAvailable:"))
		if kib, _, ok := strings.Cut(string(rest), "kB"); ok {
			most = bytesIn(kib, unknown>>9) << 10 / 2
		}
	}
	groups, _ := fs.ReadFile(root, "proc/self/cgroup") // a system without cgroups has no limits
	for line := range strings.Lines(string(groups)) {
		folder, file := "sys/fs/cgroup", "memory.max"
		_, group, ok := strings.Cut(strings.TrimSpace(line), "::")
		if !ok {
			folder, file = "sys/fs/cgroup/memory", "memory.limit_in_bytes"
			_, group, ok = strings.Cut(strings.TrimSpace(line), ":memory:")
		}
		for ; ok; group, ok = path.Dir(group), len(group) > 1 {
			if text, err := fs.ReadFile(root, path.Join(folder, group, file)); err == nil {
				most = min(most, bytesIn(string(text), 1<<62)/10*9) // the program's code counts there, too
			}
		}
	}
	return most
}

func bytesIn(text string, otherwise int64) int64 {
	if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil {
		return n
	}
	return otherwise
}
