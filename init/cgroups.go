package pid1

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/fence"
	"github.com/runink/runink/internal/node/nodecfg"
)

// killDeadline is how long killed processes may take to exit, before time scaling. The fencing protocol calls this
// interval K. A process that is still alive this long after cgroup.kill is not going to exit.
const killDeadline = 5 * time.Second

// cgroupControllers returns the controllers that a node requires, and the optional ones that it uses if the kernel
// has them.
func cgroupControllers() (required, optional []string) {
	return []string{"cpu", "memory", "pids"}, []string{"io", "cpuset"}
}

// createCgroups creates /init for this process, /system with one cgroup per component, and /herds for slices. A
// quarter of the memory (at least 96 MiB, at most 1 GiB) is reserved for the node's own processes. That amount is
// protected from reclaim in /system, and subtracted from the memory limit of /herds. A slice that uses too much
// memory therefore hits its own limits and cannot starve the node.
func (m *machine) createCgroups(context.Context) error {
	const op = "create cgroups"
	available, err := os.ReadFile(filepath.Join(nodecfg.CgroupRoot, "cgroup.controllers"))
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	enable, missing := chooseControllers(strings.Fields(string(available)))
	if len(missing) > 0 {
		return errs.E(errs.Invalid, op, "the kernel is missing cgroup controller %s", strings.Join(missing, ", ")).
			WithHint("boot the image's own kernel, without cgroup_disable= on its command line")
	}
	total, err := memTotal("/proc/meminfo")
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	reserve := nodecfg.Reserve(total)
	subtreeControl := "+" + strings.Join(enable, " +")
	const root, sys, herds = nodecfg.CgroupRoot, nodecfg.CgroupSystem, nodecfg.CgroupHerds
	type step struct{ dir, file, value string }
	steps := []step{
		{dir: root + "/init"},
		{dir: sys},
		{dir: herds},
		// Unlike other cgroups, the root may both contain processes and delegate controllers. PID 1 moves out of it
		// anyway, so that the root contains only kernel threads.
		{root + "/init", "cgroup.procs", "1"},
		{root, "cgroup.subtree_control", subtreeControl},
		{sys, "cgroup.subtree_control", subtreeControl},
		{herds, "cgroup.subtree_control", subtreeControl},
		{sys, "memory.min", strconv.FormatInt(reserve, 10)},
		{root + "/init", "memory.min", strconv.FormatInt(16<<20, 10)},
		{herds, "memory.max", strconv.FormatInt(total-reserve, 10)},
		// Limit the kernel's per-CPU lists of freed pages. The OOM killer does not count those pages as free, so if
		// the lists are long, it kills a job and then goes on to kill the node's own processes. One thousandth of
		// the memory is roughly the kernel's default limit on large machines.
		{"/proc/sys/vm", "percpu_pagelist_high_fraction", "1000"},
		{dir: cgroupOf("netd")},
		{dir: cgroupOf("keeper")},
		{dir: cgroupOf("join")},
		{dir: cgroupOf("server")},
		{dir: cgroupOf("agent")},
		// A runaway hook or daemon must not use up the memory reserved for the node's own processes.
		{dir: nodecfg.CgroupHooks},
		{nodecfg.CgroupHooks, "memory.max", strconv.FormatInt(reserve/2, 10)},
		{nodecfg.CgroupHooks, "pids.max", "1024"},
		{dir: nodecfg.CgroupDaemons},
		{nodecfg.CgroupDaemons, "memory.max", strconv.FormatInt(reserve/2, 10)},
		{nodecfg.CgroupDaemons, "pids.max", "1024"},
	}
	if m.cfg.Netboot.IsValid() {
		steps = append(steps,
			step{dir: cgroupOf(netbootComponent)},
			step{cgroupOf(netbootComponent), "memory.max", strconv.FormatInt(netbootMemory, 10)})
	}
	for _, s := range steps {
		if s.file == "" {
			if err := os.Mkdir(s.dir, 0o755); err != nil {
				return errs.E(errs.Internal, op, "%w", err)
			}
			continue
		}
		if err := os.WriteFile(filepath.Join(s.dir, s.file), []byte(s.value), 0); err != nil {
			return errs.E(errs.Internal, op, "write %q: %w", s.value, err)
		}
	}
	return nil
}

func chooseControllers(available []string) (enable, missing []string) {
	set := map[string]bool{}
	for _, c := range available {
		set[c] = true
	}
	required, optional := cgroupControllers()
	for _, c := range required {
		if !set[c] {
			missing = append(missing, c)
		}
		enable = append(enable, c)
	}
	for _, c := range optional {
		if set[c] {
			enable = append(enable, c)
		}
	}
	return enable, missing
}

// memTotal returns MemTotal in bytes; see proc(5).
func memTotal(file string) (int64, error) {
	f, err := os.Open(file)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	for s := bufio.NewScanner(f); s.Scan(); {
		if v, ok := strings.CutPrefix(s.Text(), "MemTotal:"); ok {
			kb, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(v), " kB"), 10, 64)
			return kb << 10, err
		}
	}
	return 0, fmt.Errorf("%s has no MemTotal", file)
}

// killGroup kills all processes in a cgroup and its descendants, and waits up to d for the kernel to report the
// cgroup empty. It returns an error if processes survive, as tasks in uninterruptible sleep do.
func killGroup(ctx context.Context, dir string, d time.Duration) error {
	if err := os.WriteFile(filepath.Join(dir, "cgroup.kill"), []byte("1"), 0); err != nil {
		return err
	}
	timeout := time.NewTimer(d)
	defer timeout.Stop()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		if populated, _, err := fence.ReadEvents(dir); err != nil || !populated {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout.C:
			return fmt.Errorf("%s still has processes %s after cgroup.kill", dir, d)
		}
	}
}
