package hardware

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/retry"
)

// Checks implements the built-in health checks, which need no shell. They compare the machine's current state with
// the states that they have seen since the agent started. For example, an RDMA port that has never been active is
// not a fault, but a port that was active and has gone down is.
type Checks struct {
	machine fs.FS // the host's file system

	// These fields are used only by the goroutine that runs the checks.
	isGuest   *bool
	maxGPUs   int
	maxMemory int64
	ports     map[string]bool // RDMA ports that have been active at some point

	LatestCheck
	noErrorCounters atomic.Bool // the kernel provides no memory error counters
}

// LatestCheck holds the latest result of a periodic check, which heartbeats read.
type LatestCheck struct{ result atomic.Pointer[error] }

// Set replaces the result.
func (c *LatestCheck) Set(err error) { c.result.Store(&err) }

// Err returns the result, or nil before the first check.
func (c *LatestCheck) Err() error {
	if err := c.result.Load(); err != nil {
		return *err
	}
	return nil
}

// NewChecks returns the checks for the host whose file system is machine.
func NewChecks(machine fs.FS) *Checks { return &Checks{machine: machine} }

// NoErrorCounters reports whether the latest check found that this is a physical machine without memory error
// counters.
func (h *Checks) NoErrorCounters() bool { return h.noErrorCounters.Load() }

// Watch runs the checks periodically until ctx is done.
func (h *Checks) Watch(ctx context.Context, interval time.Duration) {
	for {
		h.Set(h.check())
		if retry.Sleep(ctx, interval) != nil {
			return
		}
	}
}

func (h *Checks) check() error {
	var faults []string
	for _, err := range []error{h.checkMemory(), h.checkMemoryErrors(), h.checkGPUs(), h.checkPorts()} {
		if err != nil {
			faults = append(faults, err.Error())
		}
	}
	if len(faults) == 0 {
		return nil
	}
	return errors.New(strings.Join(faults, "; "))
}

// memorySlack is how much memory may disappear before it counts as a fault. The kernel takes individual pages
// offline on its own.
const memorySlack = 64 << 20

func (h *Checks) checkMemory() error {
	memory, err := TotalMemory(h.machine)
	if err != nil {
		return err
	}
	h.maxMemory = max(h.maxMemory, memory)
	if memory < h.maxMemory-memorySlack {
		return fmt.Errorf("the node has %d MiB of memory, down from %d MiB", memory>>20, h.maxMemory>>20)
	}
	return nil
}

func (h *Checks) checkMemoryErrors() error {
	found := false
	defer func() { h.noErrorCounters.Store(!found && !h.isVirtual()) }()
	return h.forEachFile("sys/devices/system/edac/mc/mc*/ue_count", func(file, count string) error {
		found = true
		if n, err := strconv.Atoi(count); err != nil || n == 0 {
			return err
		}
		return fmt.Errorf("memory controller %s reports uncorrected errors: %s", path.Base(path.Dir(file)), count)
	})
}

// isVirtual reports whether the machine is a virtual machine. Checking a virtual machine's memory for errors is left
// to its physical host. Only x86 has a hypervisor CPU flag, so virtual machines on other architectures are
// recognized by their vendor.
func (h *Checks) isVirtual() bool {
	if h.isGuest == nil {
		cpu, _ := fs.ReadFile(h.machine, "proc/cpuinfo") // If the files are unreadable, assume physical hardware.
		vendor, _ := fs.ReadFile(h.machine, "sys/class/dmi/id/sys_vendor")
		h.isGuest = new(bytes.Contains(cpu, []byte(" hypervisor")) || bytes.HasPrefix(vendor, []byte("QEMU")))
	}
	return *h.isGuest
}

func (h *Checks) checkGPUs() error {
	found, err := gpusOnPCI(h.machine)
	if err != nil {
		return err
	}
	h.maxGPUs = max(h.maxGPUs, len(found))
	if len(found) < h.maxGPUs {
		return fmt.Errorf("the node has only %d of its %d GPUs", len(found), h.maxGPUs)
	}
	return nil
}

func (h *Checks) checkPorts() error {
	active := map[string]bool{}
	err := h.forEachFile("sys/class/infiniband/*/ports/*/state", func(file, state string) error {
		if parts := strings.Split(file, "/"); strings.HasSuffix(state, ": ACTIVE") {
			active[parts[3]+"/"+parts[5]] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	mapsx.Init(&h.ports)
	maps.Copy(h.ports, active)
	if down := slices.DeleteFunc(slices.Sorted(maps.Keys(h.ports)), func(port string) bool { return active[port] }); len(down) > 0 {
		return fmt.Errorf("previously active RDMA ports are down: %s", strings.Join(down, ", "))
	}
	return nil
}

// forEachFile calls fn with the contents of each file that matches pattern, and stops at the first error.
func (h *Checks) forEachFile(pattern string, fn func(file, text string) error) error {
	files, err := fs.Glob(h.machine, pattern)
	if err != nil {
		return err
	}
	for _, file := range files {
		text, err := fs.ReadFile(h.machine, file)
		if err == nil {
			err = fn(file, string(bytes.TrimSpace(text)))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
