// Package cgroup manages the cgroup v2 subtree that holds slices: <root>/<herd>/<slice>.
//
// It guarantees that a cgroup's limits are in force before anything runs in it, that Kill reaches every process in a
// subtree no matter how fast the processes fork, and that Remove succeeds only when the cgroup is empty.
//
// It never moves a slice's process: slices are cloned directly into their cgroup (Group.FD). It must be the only
// writer under its root. Methods are safe for concurrent use on different groups.
package cgroup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/cgroups/v3/cgroup2"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/retry"
)

// Controllers lists the controllers needed to enforce a slice's limits.
var Controllers = [...]string{"cpu", "memory", "pids"}

// ErrNotV2 means the root is not on a cgroup2 file system.
var ErrNotV2 = errors.New("not a cgroup2 file system")

// Tree is the cgroup subtree under one root, which is "/sys/fs/cgroup/herds" on the appliance.
type Tree struct {
	mount       string   // where cgroup2 is mounted
	root        string   // absolute path under mount
	controllers []string // controllers that herds and slices can use

	mu    sync.Mutex
	herds map[string]bool // herds whose cgroup exists and has controllers enabled for its children
	// reserved maps a herd's directory to the sum of its groups' Group.Reserve values.
	reserved map[string]int64
}

// Open creates root if needed, and enables as many of Controllers as it can on the path down to root. It leaves
// existing cgroups alone; see Sweep. Errors: ErrNotV2.
func Open(root string) (*Tree, error) {
	root = filepath.Clean(root)
	mount, err := findMountPoint(root)
	if err != nil {
		return nil, err
	}
	if mount == root {
		return nil, fmt.Errorf("cgroup root %s: must be below the mount point", root)
	}
	if err := os.MkdirAll(root, 0o755); err != nil {
		return nil, fmt.Errorf("cgroup root: %w", err)
	}
	t := &Tree{mount: mount, root: root, herds: map[string]bool{}, reserved: map[string]int64{}}
	avail, err := readFields(filepath.Join(mount, "cgroup.controllers"))
	if err != nil {
		return nil, err
	}
	var want []string
	for _, c := range Controllers {
		if slices.Contains(avail, c) {
			want = append(want, c)
		}
	}
	// cpuset pins jobs to their CPUs. Use it only if the owner of the parent cgroup has delegated it.
	if delegated, err := readFields(filepath.Join(filepath.Dir(root), "cgroup.controllers")); err == nil && slices.Contains(delegated, "cpuset") && filepath.Dir(root) != mount {
		want = append(want, "cpuset")
	}
	// Enable the controllers at every level from the mount point to the root, inclusive, so that herds can enable
	// them for their slices. Write errors are ignored, because a read-only ancestor may already have the controllers
	// enabled. All that matters is which controllers end up enabled in the root.
	rel, _ := filepath.Rel(mount, root)
	dir := mount
	for _, part := range append([]string{""}, strings.Split(rel, "/")...) {
		dir = filepath.Join(dir, part)
		enabled, err := readFields(filepath.Join(dir, "cgroup.subtree_control"))
		if err != nil {
			return nil, err
		}
		for _, c := range want {
			if !slices.Contains(enabled, c) { // do not touch controllers that systemd has already enabled
				_ = writeControl(dir, "cgroup.subtree_control", "+"+c)
			}
		}
	}
	if t.controllers, err = readFields(filepath.Join(root, "cgroup.subtree_control")); err != nil {
		return nil, err
	}
	return t, nil
}

// Probe returns the result that Missing would give for a tree opened at root, without creating or changing anything.
// If there is no cgroup to inspect, it assumes that cgroup.kill is supported. Errors: ErrNotV2; os.ErrPermission if
// this user could not create the tree.
func Probe(root string) ([]string, error) {
	root = filepath.Clean(root)
	mount, err := findMountPoint(root)
	if err != nil {
		return nil, err
	}
	existing := root // the closest existing directory, in which Open would create the rest
	for {
		if _, err := os.Stat(existing); err == nil || existing == mount {
			break
		}
		existing = filepath.Dir(existing)
	}
	if err := unix.Access(existing, unix.W_OK); err != nil {
		return nil, &os.PathError{Op: "write", Path: existing, Err: err}
	}
	avail, err := readFields(filepath.Join(existing, "cgroup.controllers"))
	if err != nil {
		return nil, err
	}
	var missing []string
	for _, c := range Controllers {
		if !slices.Contains(avail, c) {
			missing = append(missing, "controller "+c)
		}
	}
	groups, err := filepath.Glob(filepath.Join(mount, "*", "cgroup.procs"))
	if err != nil {
		return nil, err
	}
	if len(groups) > 0 {
		if _, err := os.Stat(filepath.Join(filepath.Dir(groups[0]), "cgroup.kill")); err != nil {
			missing = append(missing, killFeature)
		}
	}
	return missing, nil
}

// killFeature names the kernel feature that kills a whole cgroup atomically.
const killFeature = "cgroup.kill (Linux 5.14)"

// Missing lists the Controllers and required kernel features that this tree does not have.
func (t *Tree) Missing() []string {
	var missing []string
	for _, c := range Controllers {
		if !t.hasController(c) {
			missing = append(missing, "controller "+c)
		}
	}
	if _, err := os.Stat(filepath.Join(t.root, "cgroup.kill")); err != nil {
		missing = append(missing, killFeature)
	}
	return missing
}

// Enforces reports whether the given controller is enabled in this tree.
func (t *Tree) Enforces(controller string) bool { return t.hasController(controller) }

func (t *Tree) hasController(c string) bool { return slices.Contains(t.controllers, c) }

// Kill kills every process in the tree.
func (t *Tree) Kill() error { return writeControl(t.root, "cgroup.kill", "1") }

// WaitEmpty blocks until the tree has no processes. It returns ctx's error if ctx is done first.
func (t *Tree) WaitEmpty(ctx context.Context) error { return waitEmpty(ctx, t.root) }

// Sweep kills all processes and removes all cgroups that a previous keeper left in the tree.
func (t *Tree) Sweep(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.herds)
	clear(t.reserved)
	if err := t.Kill(); err != nil {
		return fmt.Errorf("sweep cgroups: %w", err)
	}
	if err := t.WaitEmpty(ctx); err != nil {
		return fmt.Errorf("sweep cgroups: a process in %s cannot be killed: %w", t.root, err)
	}
	var dirs []string
	err := filepath.WalkDir(t.root, func(p string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && p != t.root {
			dirs = append(dirs, p)
		}
		return err
	})
	for _, d := range slices.Backward(dirs) { // children first
		err = errors.Join(err, removeDir(ctx, d))
	}
	return err
}

// Limits are the resource limits of one cgroup. A zero field means no limit.
type Limits struct {
	MilliCPU int64
	Memory   int64 // bytes; swap is always disabled
	Pids     int64
}

// SetHerd limits the combined usage of all slices of a herd. The herd's cgroup stays until Sweep.
func (t *Tree) SetHerd(herd string, l Limits) error {
	if err := t.ensureHerd(herd); err != nil {
		return err
	}
	m, err := t.manager(herd)
	if err != nil {
		return err
	}
	if l.MilliCPU == 0 {
		l.MilliCPU = -1
	}
	if l.Pids == 0 {
		l.Pids = -1
	}
	res := t.resources(l)
	if t.hasController("memory") && l.Memory == 0 {
		if err := writeControl(filepath.Join(t.root, herd), "memory.max", "max"); err != nil {
			return err
		}
	}
	return m.Update(res)
}

// ensureHerd creates a herd's cgroup and enables the controllers for it and its children. It does so only once per
// herd, because the cgroup library checks every ancestor on each call. That check takes longer than creating a
// slice's cgroup.
func (t *Tree) ensureHerd(herd string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.herds[herd] {
		return nil
	}
	g, err := t.pathFromMount(herd)
	if err != nil {
		return err
	}
	if _, err := cgroup2.NewManager(t.mount, g, t.unlimitedResources()); err != nil {
		return fmt.Errorf("create cgroup %s: %w", g, err)
	}
	for _, c := range t.controllers {
		if err := writeControl(filepath.Join(t.root, herd), "cgroup.subtree_control", "+"+c); err != nil {
			return fmt.Errorf("enable controller %s: %w", c, err)
		}
	}
	t.herds[herd] = true
	return nil
}

// manager returns the library's handle for setting the limits of an existing cgroup.
func (t *Tree) manager(name string) (*cgroup2.Manager, error) {
	g, err := t.pathFromMount(name)
	if err != nil {
		return nil, err
	}
	return cgroup2.Load(g, cgroup2.WithMountpoint(t.mount))
}

// pathFromMount returns a cgroup's path relative to the mount point, as the library expects it.
func (t *Tree) pathFromMount(name string) (string, error) {
	rel, err := filepath.Rel(t.mount, filepath.Join(t.root, name))
	return "/" + rel, err
}

// unlimitedResources returns resources that enable all of the tree's controllers and set no limits.
func (t *Tree) unlimitedResources() *cgroup2.Resources {
	r := &cgroup2.Resources{}
	if t.hasController("cpu") {
		r.CPU = &cgroup2.CPU{}
	}
	if t.hasController("memory") {
		r.Memory = &cgroup2.Memory{}
	}
	if t.hasController("pids") {
		r.Pids = &cgroup2.Pids{}
	}
	return r
}

func (t *Tree) resources(l Limits) *cgroup2.Resources {
	r := t.unlimitedResources()
	if r.CPU != nil && l.MilliCPU != 0 {
		r.CPU.Max = cpuMax(l.MilliCPU)
	}
	if r.Memory != nil && l.Memory > 0 {
		r.Memory.Max = &l.Memory
	}
	if r.Pids != nil {
		r.Pids.Max = l.Pids
	}
	return r
}

// cpuPeriod is the kernel's default CFS bandwidth period, in microseconds.
const cpuPeriod = 100_000

func cpuMax(milli int64) cgroup2.CPUMax {
	if milli < 0 {
		return "max"
	}
	quota := max(milli*cpuPeriod/1000, 1000) // the kernel's smallest quota is 1 ms
	period := uint64(cpuPeriod)
	return cgroup2.NewCPUMax(&quota, &period)
}

func findMountPoint(dir string) (string, error) {
	for d := dir; ; d = filepath.Dir(d) {
		var st unix.Statfs_t
		err := unix.Statfs(d, &st)
		if err == unix.ENOENT {
			if d == "/" {
				return "", fmt.Errorf("%s: %w", dir, ErrNotV2)
			}
			continue
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", d, err)
		}
		if st.Type != unix.CGROUP2_SUPER_MAGIC {
			return "", fmt.Errorf("%s: %w", dir, ErrNotV2)
		}
		// Walk up until the parent is not on cgroup2. That directory is the mount point.
		for {
			parent := filepath.Dir(d)
			if err := unix.Statfs(parent, &st); err != nil {
				return "", fmt.Errorf("%s: %w", parent, err)
			}
			if st.Type != unix.CGROUP2_SUPER_MAGIC {
				return d, nil
			}
			d = parent
		}
	}
}

func readFields(file string) ([]string, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return strings.Fields(string(b)), nil
}

// writeControl writes to a control file without creating it. With os.WriteFile, O_CREATE would turn the ENOENT for a
// missing file into EACCES.
func writeControl(dir, file, value string) error {
	return fsx.WriteExisting(filepath.Join(dir, file), value)
}

// removeDir removes an empty cgroup. It retries on EBUSY, which the kernel may return briefly after the last process
// was reaped.
func removeDir(ctx context.Context, dir string) error {
	for {
		err := unix.Rmdir(dir)
		switch {
		case err == nil, err == unix.ENOENT:
			return nil
		case err != unix.EBUSY:
			return &os.PathError{Op: "rmdir", Path: dir, Err: err}
		}
		if retry.Sleep(ctx, 5*time.Millisecond) != nil {
			return &os.PathError{Op: "rmdir", Path: dir, Err: err}
		}
	}
}

// waitEmpty waits for the populated flag to clear. The kernel wakes pollers of cgroup.events when the flag changes
// (cgroup-v2.rst, "[Un]populated Notification"). The poll timeout only limits how long it takes to notice that ctx
// is done.
func waitEmpty(ctx context.Context, dir string) error {
	f, err := os.Open(filepath.Join(dir, "cgroup.events"))
	if err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	defer f.Close()
	buf := make([]byte, 128)
	for {
		n, err := f.ReadAt(buf, 0)
		if n == 0 && err != nil {
			if errors.Is(err, unix.ENODEV) { // the cgroup was removed
				return nil
			}
			return err
		}
		if strings.Contains(string(buf[:n]), "populated 0") {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return context.Cause(ctx)
		}
		p := []unix.PollFd{{Fd: int32(f.Fd()), Events: unix.POLLPRI}}
		if _, err := unix.Poll(p, 20); err != nil && err != unix.EINTR {
			return err
		}
	}
}
