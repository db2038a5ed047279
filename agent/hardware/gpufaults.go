package hardware

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/mapsx"
)

const pciDevices = "sys/bus/pci/devices/"

// maxFaults limits the length of a drain reason. The first faults are kept, because they cause the later ones.
const maxFaults = 4

// settleChecks is how many checks in a row must find the same number of cards before the driver counts as loaded.
const settleChecks = 6

// gpuChecker holds what one check passes to the next.
type gpuChecker struct {
	missed      map[string]int // for every card seen so far, the number of checks in a row that it did not answer
	hasNVIDIA   bool
	managerFile string // the comm file in which the fabric manager was last found
	cards       int    // number of cards at the last check
	settled     int    // number of checks in a row that found that many
}

// check rescans the GPUs, looks for the faults that the kernel reports, and drains the node if there is a new fault.
func (m *GPUMonitor) check(ctx context.Context) {
	m.GPUs.Scan()
	c := &m.checker
	mapsx.Init(&c.missed)
	cards := m.GPUs.cards()
	for _, card := range cards {
		if _, seen := c.missed[card.address]; !seen {
			c.missed[card.address] = 0
		}
		c.hasNVIDIA = c.hasNVIDIA || card.isNVIDIA()
	}
	addresses := slices.Sorted(maps.Keys(c.missed))
	if c.hasNVIDIA {
		m.fabricManager.Set(c.checkFabricManager(m.GPUs.Machine))
	}
	if len(addresses) > 0 {
		m.checkKernelLog(addresses)
	}
	for _, address := range addresses {
		c.missed[address]++
		if !offBus(m.GPUs.Machine, address) {
			c.missed[address] = 0
		}
		if c.missed[address] != 1 { // a card may miss one check while it is being reset
			m.noteCondition(address, "bus", c.missed[address] > 1, "fallen off the bus")
		}
		if c.missed[address] == 0 && m.GPUs.Err() == nil && !slices.ContainsFunc(cards, func(g gpu) bool { return g.address == address }) {
			delete(c.missed, address) // the operator has withdrawn the card
		}
	}
	m.checkCount(len(cards))
	if drained := m.drain(ctx); drained || len(addresses) > 0 {
		m.save()
	}
}

// checkCount notes a fault if a card did not come back after a reboot. Such a card may leave no trace in the log.
func (m *GPUMonitor) checkCount(cards int) {
	c := &m.checker
	if cards != c.cards {
		c.cards, c.settled = cards, 0
	}
	c.settled++
	if cards == 0 || c.settled < settleChecks { // the driver may be loaded at any time
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if cards < m.state.EarlierCards {
		m.state.addFault(fmt.Sprintf("only %d of %d GPUs came back after the reboot", cards, m.state.EarlierCards))
	}
	m.state.Cards, m.state.EarlierCards = cards, 0
}

func (m *GPUMonitor) checkKernelLog(addresses []string) {
	records, err := m.KernelLog()
	m.kernelLog.Set(err)
	m.mu.Lock()
	from := m.state.LogSequence
	m.mu.Unlock()
	if from == 0 {
		from = firstRecent(m.GPUs.Machine, records)
	}
	faults, next := loggedFaults(m.GPUs.Machine, records, from, addresses)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state.LogSequence = next
	for _, fault := range faults {
		m.state.addFault(fault)
	}
}

func (s *gpuState) addFault(text string) {
	if len(s.Pending) < maxFaults && !slices.Contains(s.Pending, text) {
		s.Pending = append(s.Pending, text)
	}
}

// noteCondition records whether a card has a lasting fault. The fault drains the node when it appears or when its text
// changes, so an operator can return the node to service despite the fault.
func (m *GPUMonitor) noteCondition(address, kind string, present bool, text string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if key := address + " " + kind; !present {
		delete(m.state.Conditions, key)
	} else if m.state.Conditions[key] != text {
		m.state.Conditions[key] = text
		m.state.addFault("GPU " + address + ": " + text)
	}
}

// drain sends the pending faults to the leader, and reports whether the node was drained.
func (m *GPUMonitor) drain(ctx context.Context) bool {
	m.mu.Lock()
	count, reason := len(m.state.Pending), strings.Join(m.state.Pending, "; ")
	m.mu.Unlock()
	if count == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, m.TimeScale.Apply(gpuCheckInterval))
	defer cancel()
	if err := m.Drain(ctx, reason); err != nil {
		m.Log.Warn("failed to drain the node; will retry", "why", reason, "err", err)
		return false
	}
	m.Log.Error("drained the node", "why", reason)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.state.Pending = m.state.Pending[count:]
	return true
}

// offBus reports whether a PCI device is gone. The kernel often still lists such a device, but then its configuration
// space reads as all ones. The IDs in the first four bytes are not enough: they are all ones in a virtual function too.
func offBus(machine fs.FS, address string) bool {
	f, err := machine.Open(pciDevices + address + "/config")
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	defer f.Close()
	header := make([]byte, 12)
	_, err = io.ReadFull(f, header)
	return err == nil && bytes.Count(header, []byte{0xff}) == len(header)
}

// checkFabricManager fails if NVIDIA's driver controls an NVSwitch, but no fabric manager is running. CUDA cannot start
// on such a machine.
func (c *gpuChecker) checkFabricManager(machine fs.FS) error {
	isProcess := func(file, name string) bool {
		text, err := fs.ReadFile(machine, file)
		return err == nil && string(text) == name+"\n"
	}
	const manager = "nv-fabricmanage" // the kernel keeps 15 characters
	seesAllProcesses := isProcess("proc/2/comm", "kthreadd")
	if !hasNVSwitch(machine) || !seesAllProcesses || isProcess(c.managerFile, manager) {
		return nil
	}
	processes, err := fs.Glob(machine, "proc/[0-9]*")
	for _, dir := range processes {
		if isProcess(dir+"/comm", manager) {
			c.managerFile = dir + "/comm"
			return nil
		}
	}
	return errors.Join(err, errors.New("the machine has NVSwitches, but NVIDIA's fabric manager is not running"))
}
