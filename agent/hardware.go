package agent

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
)

// hardware holds the built-in health checks. They need no shell, and compare the machine with what it has had since the
// agent started: a port without a cable is no fault, and one that goes down is.
type hardware struct {
	machine fs.FS // the host's file system

	// Only the goroutine that checks uses these.
	guest  *bool
	gpus   int
	memory int64
	ports  map[string]bool // of RDMA, which have been active

	latestCheck
	blind atomic.Bool // the check of memory errors has no source
}

// latestCheck holds the result of a repeated check, for heartbeats to read.
type latestCheck struct{ result atomic.Pointer[error] }

func (c *latestCheck) err() error {
	if err := c.result.Load(); err != nil {
		return *err
	}
	return nil
}

// watch checks at intervals until ctx ends.
func (h *hardware) watch(ctx context.Context, every time.Duration) {
	for {
		h.result.Store(new(h.check()))
		if sleep(ctx, every) != nil {
			return
		}
	}
}

func (h *hardware) check() error {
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

// memorySlack is how much memory may go without a fault. The kernel takes single pages out of use by itself.
const memorySlack = 64 << 20

func (h *hardware) checkMemory() error {
	memory, err := totalMemory(h.machine)
	if err != nil {
		return err
	}
	if h.memory = max(h.memory, memory); memory < h.memory-memorySlack {
		return fmt.Errorf("the node has %d MiB of memory, and had %d", memory>>20, h.memory>>20)
	}
	return nil
}

func (h *hardware) checkMemoryErrors() error {
	found := false
	defer func() { h.blind.Store(!found && !h.virtual()) }()
	return h.each("sys/devices/system/edac/mc/mc*/ue_count", func(file, count string) error {
		found = true
		if n, err := strconv.Atoi(count); err != nil || n == 0 {
			return err
		}
		return fmt.Errorf("the memory controller %s has counted uncorrected errors: %s", path.Base(path.Dir(file)), count)
	})
}

// virtual recognizes a guest, whose host checks the memory. Only x86 has a flag for that, so other guests are known by their maker.
func (h *hardware) virtual() bool {
	if h.guest == nil {
		cpu, _ := fs.ReadFile(h.machine, "proc/cpuinfo") // A machine that does not tell counts as real.
		maker, _ := fs.ReadFile(h.machine, "sys/class/dmi/id/sys_vendor")
		h.guest = new(bytes.Contains(cpu, []byte(" hypervisor")) || bytes.HasPrefix(maker, []byte("QEMU")))
	}
	return *h.guest
}

func (h *hardware) checkGPUs() error {
	found, err := gpusOnPCI(h.machine)
	if err != nil {
		return err
	}
	if h.gpus = max(h.gpus, len(found)); len(found) < h.gpus {
		return fmt.Errorf("the node has %d of its %d GPUs", len(found), h.gpus)
	}
	return nil
}

func (h *hardware) checkPorts() error {
	active := map[string]bool{}
	err := h.each("sys/class/infiniband/*/ports/*/state", func(file, state string) error {
		if parts := strings.Split(file, "/"); strings.HasSuffix(state, ": ACTIVE") {
			active[parts[3]+"/"+parts[5]] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	if h.ports == nil {
		h.ports = map[string]bool{}
	}
	maps.Copy(h.ports, active)
	if down := slices.DeleteFunc(slices.Sorted(maps.Keys(h.ports)), func(port string) bool { return active[port] }); len(down) > 0 {
		return fmt.Errorf("RDMA ports that were active are down: %s", strings.Join(down, ", "))
	}
	return nil
}

// each calls do with the text of the files that match, until it fails.
func (h *hardware) each(pattern string, do func(file, text string) error) error {
	files, err := fs.Glob(h.machine, pattern)
	if err != nil {
		return err
	}
	for _, file := range files {
		text, err := fs.ReadFile(h.machine, file)
		if err == nil {
			err = do(file, string(bytes.TrimSpace(text)))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
