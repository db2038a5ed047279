package machines

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// pendingMachines tracks the machines that have requested a boot but are not admitted. Any host on a boot network
// can impersonate any machine, so the list is kept only in memory. After a leader change the new leader rebuilds the
// list quickly, because the machines repeat their requests every few seconds. pendingMachines is safe for concurrent
// use.
type pendingMachines struct {
	mu   sync.Mutex
	byID map[string]pendingMachine // keyed by machine ID
}

type pendingMachine struct {
	identity.Machine
	sourceAddr string // the source address, for maxPendingPerAddress
}

// maxPendingPerAddress limits the pending machines per source address. The limit can be low, because each genuine
// machine has its own address.
const maxPendingPerAddress = 8

// record notes a request from a machine. sourceAddr is the machine's address, or "" if it is unknown.
//
// Errors: Exhausted if too many machines are pending.
func (p *pendingMachines) record(m identity.Machine, sourceAddr string, now time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.byID, func(_ string, o pendingMachine) bool { return o.Expired(now) })
	m.ID = cmp.Or(m.ID, m.MAC)
	old, ok := p.byID[m.ID]
	if !ok {
		if len(p.byID) >= identity.MaxPending {
			return identity.PendingFull()
		}
		fromSameAddr := 0
		for _, o := range p.byID {
			if sourceAddr != "" && o.sourceAddr == sourceAddr {
				fromSameAddr++
			}
		}
		if fromSameAddr >= maxPendingPerAddress {
			return errs.E(errs.Exhausted, "record pending machine", "too many pending machines (%d) from %s", fromSameAddr, sourceAddr).
				WithHint("admit the machine directly with `runink node admit MAC --node NAME`; it does not have to be pending")
		}
		old = pendingMachine{FirstSeen: now, sourceAddr: sourceAddr}
	}
	m.FirstSeen, m.LastSeen = old.FirstSeen, now
	mapsx.Set(&p.byID, m.ID, pendingMachine{Machine: m, sourceAddr: old.sourceAddr})
	return nil
}

// find returns the machines that claim the given ID or UUID, sorted by ID. If id is "", it returns all machines.
func (p *pendingMachines) find(id string, now time.Time) []identity.Machine {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []identity.Machine
	for _, m := range p.byID {
		if !m.Expired(now) && (id == "" || m.ID == id || m.UUID == id) {
			out = append(out, m.Machine)
		}
	}
	slices.SortFunc(out, func(a, b identity.Machine) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// forget removes the machines with the given ID or UUID, and reports whether there were any.
func (p *pendingMachines) forget(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.byID)
	maps.DeleteFunc(p.byID, func(_ string, m pendingMachine) bool { return m.ID == id || m.UUID == id })
	return len(p.byID) < n
}
