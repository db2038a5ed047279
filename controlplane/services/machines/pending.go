package machines

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
)

// pendingMachines are machines that asked to be booted and are not admitted. Anybody on a boot network
// can ask in any machine's name, so they are in this process's memory only: they ask every few
// seconds, also after another control node began to lead. Safe for concurrent use.
type pendingMachines struct {
	mu sync.Mutex
	by map[string]pendingMachine // by id
}

type pendingMachine struct {
	identity.Machine
	from string // whose share it is of
}

// pendingEach bounds the machines of one address. One that boots has an address of its own.
const pendingEach = 8

// see remembers that a machine asked. from is the address that it has, "" if that is not known.
//
// Errors: Exhausted if there are too many.
func (p *pendingMachines) see(m identity.Machine, from string, now time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.by, func(_ string, o pendingMachine) bool { return o.Expired(now) })
	m.ID = cmp.Or(m.ID, m.MAC)
	old, ok := p.by[m.ID]
	if !ok {
		if len(p.by) >= identity.MaxPending {
			return identity.PendingFull()
		}
		same := 0
		for _, o := range p.by {
			if from != "" && o.from == from {
				same++
			}
		}
		if same >= pendingEach {
			return errs.E(errs.Exhausted, "remember machine", "%d machines that are not admitted ask from %s, and no more are remembered", same, from).
				WithHint("a machine can be admitted without being among them: runink node admit MAC --node NAME")
		}
		old = pendingMachine{Machine: identity.Machine{First: now}, from: from}
	}
	m.First, m.Last = old.First, now
	if p.by == nil {
		p.by = map[string]pendingMachine{}
	}
	p.by[m.ID] = pendingMachine{Machine: m, from: old.from}
	return nil
}

// find returns the machines that say they have this id or UUID; "": all. They are sorted by id.
func (p *pendingMachines) find(id string, now time.Time) []identity.Machine {
	p.mu.Lock()
	defer p.mu.Unlock()
	var out []identity.Machine
	for _, m := range p.by {
		if !m.Expired(now) && (id == "" || m.ID == id || m.UUID == id) {
			out = append(out, m.Machine)
		}
	}
	slices.SortFunc(out, func(a, b identity.Machine) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// forget removes the machines that find returns, and reports whether there was one.
func (p *pendingMachines) forget(id string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := len(p.by)
	maps.DeleteFunc(p.by, func(_ string, m pendingMachine) bool { return m.ID == id || m.UUID == id })
	return len(p.by) < n
}
