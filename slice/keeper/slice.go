package keeper

import (
	"os"
	"time"

	"github.com/runink/runink/internal/node/fence"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/cgroup"
)

// slice is the keeper's state for one attempt. The launch writes the fields before it closes built. After that, only
// the fields marked as guarded change.
type slice struct {
	spec LaunchSpec // without Secrets, Spec and Env

	baseID int // first uid of the slice's block; 0 if none was allocated
	uid    int // the slice's uid on the node
	group  *cgroup.Group
	ns     *netpol.Namespace

	channel, stdout, stderr *os.File // the node's ends

	started time.Time

	built chan struct{} // closed when the launch has succeeded or failed
	done  chan struct{} // closed when the process has been reaped and exit is set

	// Guarded by Keeper.mu.
	pid       int
	pidfd     *os.File // nil once reaped
	running   bool     // the bundle has been executed
	killCause *killCause
	exit      *Exit
	acking    bool
	timer     *time.Timer   // enforces the time limit
	timesOut  time.Time     // when timer fires
	timeLeft  time.Duration // of the time limit, while the slice is frozen

	fenced fence.Action // what the deadman has done to the slice; guarded by deadman.mu
	frozen bool         // the kernel has confirmed the freeze, and nothing has thawed the slice; guarded by deadman.mu
}

// killCause records why the keeper killed a slice. Only the first cause is kept.
type killCause struct {
	reason Reason
	detail string
}

// view returns the slice as List reports it. The caller must hold Keeper.mu. For a running slice, the caller adds
// the usage after releasing the lock.
func (s *slice) view() Slice {
	v := Slice{
		ID: s.spec.ID, Run: s.spec.Run, Slice: s.spec.Slice, Epoch: s.spec.Epoch, Herd: s.spec.Herd,
		State: StateRunning, PID: s.pid, UID: s.uid, Started: s.started,
	}
	if s.exit != nil {
		e := *s.exit
		v.State, v.PID, v.Exit, v.Usage = StateExited, 0, &e, e.Usage
	}
	return v
}

func (s *slice) record() *record {
	r := &record{Slice: s.view()}
	if s.spec.Net != nil {
		r.HostIf = s.spec.Net.HostIf
	}
	return r
}

// closeStreams closes the node's ends of the channel and the log pipes.
func (s *slice) closeStreams() {
	closeAll([]*os.File{s.channel, s.stdout, s.stderr})
	s.channel, s.stdout, s.stderr = nil, nil, nil
}

func (s *slice) usage() Usage {
	if s.group == nil {
		return Usage{}
	}
	st, err := s.group.Stat()
	if err != nil {
		return Usage{} // the cgroup was removed concurrently
	}
	return Usage{CPU: st.CPU, System: st.System, Memory: st.Memory, MemoryPeak: st.MemoryPeak}
}
