package simnode

import (
	"context"
	"errors"
	"net/netip"
	"time"

	"github.com/runink/runink/agent"
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/keeper"
)

// machine implements agent.Machine, agent.Network, and the part of agent.Keeper that an idle node uses.
type machine struct {
	*Node
	agent.RealMachine
	agent.Keeper // nil
}

func (m machine) Describe() (*v1.Hello, error) {
	return &v1.Hello{BootId: m.Status().Boot, Capacity: &v1.Resources{MilliCpu: 1000, Memory: 1 << 30}}, nil
}

func (machine) Capabilities(context.Context) (*keeper.Capabilities, error) {
	return &keeper.Capabilities{Policies: true}, nil
}

func (m machine) SetDeadline(_ context.Context, deadline time.Duration) (time.Duration, error) {
	m.update(func(s *Status) {
		if s.Deadline != 0 && s.Deadline < keeper.Boottime() {
			s.Expiries++
		}
		if s.Job != nil && s.Deadline+s.Grace < keeper.Boottime() {
			s.JobLost = true
		}
		timing := runs.DefaultTiming(m.Config.TimeScale)
		if deadline > keeper.Boottime()+timing.Lease {
			timing = timing.Long()
		}
		s.Deadline, s.Renewed = deadline, deadline-timing.Lease
	})
	return deadline, nil
}

func (m machine) SetPeers([]*v1.Peer) error {
	m.update(func(s *Status) {
		s.Updates++
		s.Outdated = false
	})
	return nil
}

func (machine) Adopt([]netpol.Slice) error   { return errors.ErrUnsupported }
func (machine) AddSlice(netpol.Slice) error  { return errors.ErrUnsupported }
func (machine) RemoveSlice(netip.Addr) error { return errors.ErrUnsupported }
func (machine) PublicKey() []byte            { return nil } // the leader uses the key that the node joined with
func (machine) NotEnforced() []string        { return nil }
