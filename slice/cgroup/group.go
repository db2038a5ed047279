package cgroup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/cgroups/v3/cgroup2"
	"golang.org/x/sys/unix"
)

// Group is the cgroup of one slice.
type Group struct {
	dir     string
	manager *cgroup2.Manager
	tree    *Tree

	reserved int64 // see Reserve; guarded by tree.mu
}

// Create creates the cgroup <root>/<herd>/<name> and applies all limits except CPU (see SetCPU). It fails if the
// cgroup exists, because that means an earlier slice was not cleaned up.
func (t *Tree) Create(herd, name string, l Limits) (*Group, error) {
	if err := t.ensureHerd(herd); err != nil {
		return nil, err
	}
	dir := filepath.Join(t.root, herd, name)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, fmt.Errorf("create cgroup: %w", err)
	}
	g, err := t.applyLimits(herd, name, dir, l)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("set limits of cgroup %s: %w", dir, err), os.Remove(dir))
	}
	return g, nil
}

func (t *Tree) applyLimits(herd, name, dir string, l Limits) (*Group, error) {
	res := t.resources(Limits{Memory: l.Memory, Pids: l.Pids})
	if res.Memory != nil {
		// An OOM kill must kill all processes of the slice, because a partly killed slice would hang.
		killAll := true
		res.Memory.OOMGroup = &killAll
	}
	m, err := t.manager(filepath.Join(herd, name))
	if err != nil {
		return nil, err
	}
	if err := m.Update(res); err != nil {
		return nil, err
	}
	if res.Memory != nil {
		// The file does not exist if the kernel has no swap support.
		if err := writeControl(dir, "memory.swap.max", "0"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	return &Group{dir: dir, manager: m, tree: t}, nil
}

// Name returns the last element of the cgroup's path.
func (g *Group) Name() string { return filepath.Base(g.dir) }

// FD opens the cgroup directory for use as SysProcAttr.CgroupFD. The caller closes it.
func (g *Group) FD() (int, error) {
	fd, err := unix.Open(g.dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, &os.PathError{Op: "open", Path: g.dir, Err: err}
	}
	return fd, nil
}

// SetCPU limits the cgroup to milli thousandths of a CPU. Unlike the other limits, the CPU limit is not set by
// Create, because it would slow down the sandbox setup. Under a limit of a tenth of a CPU, the setup would take ten
// times as long.
func (g *Group) SetCPU(milli int64) error {
	return g.manager.Update(g.tree.resources(Limits{MilliCPU: milli}))
}

// PinCPUs pins the cgroup to a list of CPUs. It does nothing if the list is empty or the tree has no cpuset
// controller.
func (g *Group) PinCPUs(cpus string) error {
	if cpus == "" || !g.tree.hasController("cpuset") {
		return nil
	}
	return writeControl(g.dir, "cpuset.cpus", cpus)
}

// Reserve gives the cgroup a share of contended CPU time in proportion to milli, until Remove is called. The kernel
// compares weights only between siblings, so a herd's weight is kept equal to the sum of its slices' weights.
func (g *Group) Reserve(milli int64) error {
	if !g.tree.hasController("cpu") {
		return nil
	}
	return errors.Join(writeControl(g.dir, "cpu.weight", cpuWeight(milli)), g.updateHerdWeight(milli))
}

func (g *Group) updateHerdWeight(milli int64) error {
	t, herd := g.tree, filepath.Dir(g.dir)
	t.mu.Lock()
	defer t.mu.Unlock()
	if milli == g.reserved {
		return nil
	}
	t.reserved[herd] += milli - g.reserved
	g.reserved = milli
	return writeControl(herd, "cpu.weight", cpuWeight(t.reserved[herd]))
}

// cpuWeight converts thousandths of a CPU to a cpu.weight value. The maximum of 10,000 corresponds to 500 CPUs.
func cpuWeight(milli int64) string { return strconv.FormatInt(min(max(milli/50, 1), 10_000), 10) }

// Kill kills every process in the cgroup, including those that are being forked.
func (g *Group) Kill() error { return writeControl(g.dir, "cgroup.kill", "1") }

// Freeze begins to stop every process in the cgroup. Frozen processes can still be killed.
func (g *Group) Freeze() error { return writeControl(g.dir, "cgroup.freeze", "1") }

// Thaw undoes Freeze.
func (g *Group) Thaw() error { return writeControl(g.dir, "cgroup.freeze", "0") }

// Frozen reports whether Freeze has stopped every process.
func (g *Group) Frozen() (bool, error) {
	frozen, err := g.readCounter("cgroup.events", "frozen")
	return frozen == 1, err
}

// WaitEmpty blocks until the cgroup has no processes. It returns ctx's error if ctx is done first.
func (g *Group) WaitEmpty(ctx context.Context) error { return waitEmpty(ctx, g.dir) }

// Remove deletes the cgroup. It fails while the cgroup contains any process, even a zombie.
func (g *Group) Remove(ctx context.Context) error {
	if err := removeDir(ctx, g.dir); err != nil {
		return err
	}
	return g.updateHerdWeight(0)
}

// Stat is a cgroup's resource usage. A field is zero if the tree does not have its controller.
type Stat struct {
	CPU        time.Duration
	System     time.Duration // the part of CPU that was spent in the kernel
	Memory     int64         // current usage in bytes
	MemoryPeak int64         // bytes; 0 before Linux 5.19
	OOMKills   int64         // processes killed by the OOM killer, including kills caused by the herd's limit
	OwnOOMs    int64         // times the cgroup hit its own limit; read only if OOMKills > 0
	PidsDenied int64         // forks denied by the pids limit
}

// Stat reads the cgroup's counters. It bypasses the cgroup library, which would also read all of memory.stat and the
// pressure files. Those files are not needed, and reading them takes more kernel time than the exit of a small
// slice.
func (g *Group) Stat() (Stat, error) {
	times, err := g.read("cpu.stat")
	cpu, cpuErr := parseCounter(times, "usage_usec")
	system, systemErr := parseCounter(times, "system_usec")
	if err := errors.Join(err, cpuErr, systemErr); err != nil {
		return Stat{}, err
	}
	s := Stat{CPU: time.Duration(cpu) * time.Microsecond, System: time.Duration(system) * time.Microsecond}
	if s.Memory, err = g.readNumber("memory.current"); err != nil {
		return Stat{}, err
	}
	if s.MemoryPeak, err = g.readNumber("memory.peak"); err != nil {
		return Stat{}, err
	}
	if s.OOMKills, err = g.readCounter("memory.events", "oom_kill"); err != nil {
		return Stat{}, err
	}
	if s.OOMKills > 0 {
		if s.OwnOOMs, err = g.readCounter("memory.events", "oom"); err != nil {
			return Stat{}, err
		}
	}
	if s.PidsDenied, err = g.readCounter("pids.events", "max"); err != nil {
		return Stat{}, err
	}
	return s, nil
}

// readNumber reads a file that holds a single number. A missing file counts as 0.
func (g *Group) readNumber(file string) (int64, error) {
	b, err := g.read(file)
	if err != nil || len(b) == 0 {
		return 0, err
	}
	n, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read cgroup %s: %s: %w", g.dir, file, err)
	}
	return n, nil
}

// readCounter reads one counter from a flat keyed file. A missing file counts as 0.
func (g *Group) readCounter(file, key string) (int64, error) {
	b, err := g.read(file)
	if err != nil {
		return 0, err
	}
	return parseCounter(b, key)
}

func parseCounter(file []byte, key string) (int64, error) {
	for line := range strings.Lines(string(file)) {
		if k, v, ok := strings.Cut(strings.TrimSpace(line), " "); ok && k == key {
			n, err := strconv.ParseInt(v, 10, 64)
			if err != nil {
				return 0, fmt.Errorf("parse cgroup counter %s: %w", key, err)
			}
			return n, nil
		}
	}
	return 0, nil
}

// read returns the contents of a control file, or nil if the tree does not have its controller or the kernel does
// not provide the file. It returns an error if the cgroup was removed.
func (g *Group) read(file string) ([]byte, error) {
	b, err := os.ReadFile(filepath.Join(g.dir, file))
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(g.dir); err != nil {
			return nil, fmt.Errorf("read cgroup: %w", err)
		}
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read cgroup: %w", err)
	}
	return b, nil
}
