package inprocess

import (
	"context"
	"crypto/tls"
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

// Agent simulates a node's agent against a real server. It implements the session, heartbeats, desired state,
// uploads and exit reports. Like the keeper, it kills its slices when the lease expires. Each slice is a goroutine
// that calls Work.
type Agent struct {
	t        *testing.T
	c        *Cluster
	Name     string
	API      *apiclient.Client
	Capacity *v1.Resources
	Work     func(ctx context.Context, a *v1.SliceAssignment) Exit
	live     *LiveSet
	Log      func(*v1.LogRequest) string // returns the text of a slice's stdout or stderr; nil means empty logs
	// Clock returns the node's time. If it is nil, the agent does not send its time.
	Clock func() time.Time
	Acks  chan *v1.HeartbeatAck // receives heartbeat acknowledgements; may be nil
	// Program is the information that the agent reports about its binary. It may be nil.
	Program     *v1.Program
	Jobs        bool     // the agent runs batch jobs
	Systems     bool     // the agent runs jobs on root file systems
	Workers     bool     // the agent runs coordinators and workers
	Features    []string // announced in addition to those of the release; see package feature
	NotUpgraded bool     // the agent runs the previous release
	GPUs        []string
	GPUModels   []string
	Addresses   []string
	NotEnforced []string // the limits that the node does not enforce
	Replaces    chan *v1.ReplaceProgram

	mu          sync.Mutex
	BootID      string
	slices      map[string]*simSlice
	deadline    time.Time // the keeper's lease deadline
	partitioned bool      // the node is partitioned and cannot hold a session
	stream      v1.AgentService_SessionClient
	hangUp      func()
	seq         uint64
	lease       time.Duration
	desired     *v1.DesiredState
	sendMu      sync.Mutex
	cancel      context.CancelFunc
	done        chan struct{}
}

// Exit describes how a slice exits, and what it wrote for each block.
type Exit struct {
	Exit   *v1.SliceExit
	parts  map[string]string
	Counts map[string]*v1.BlockCount
	Tasks  *v1.TaskReport
}

type simSlice struct {
	status *v1.SliceStatus
	cancel context.CancelFunc
}

func simKey(k *v1.SliceKey) string { return fmt.Sprintf("%s/%s@%d", k.Run, k.Slice, k.Epoch) }

// NewAgent returns the agent of an admitted node.
func (c *Cluster) NewAgent(n *Node, live *LiveSet) *Agent {
	return &Agent{
		t: c.T, c: c, Name: n.Name, live: live, slices: map[string]*simSlice{}, BootID: n.Name + "-boot-1",
		Capacity: &v1.Resources{MilliCpu: 2000, Memory: 1 << 30, Disk: 1 << 30},
		Work:     func(context.Context, *v1.SliceAssignment) Exit { return Success(nil) },
		API: c.Dial(apiclient.Config{}, pki.ClientOptions{
			Certificate: func() (*tls.Certificate, error) { return n.NodeDir().TLSCertificate() },
		}),
	}
}

// ReleaseFeatures returns what an agent must announce to get a session.
func ReleaseFeatures() []string { return []string{feature.NodeOutages, feature.NodePlanVersion5} }

func (a *Agent) features() []string {
	all := append(ReleaseFeatures(), a.Features...)
	if !a.NotUpgraded {
		all = append(all, feature.NodePlanVersion6)
	}
	return all
}

// Success returns the exit of a slice that succeeds. parts maps block names to their output.
func Success(parts map[string]string) Exit {
	return Exit{Exit: &v1.SliceExit{Reason: "success"}, parts: parts}
}

// Start connects the agent, and keeps reconnecting until Stop is called or the test ends. It returns a.
func (a *Agent) Start() *Agent {
	ctx, cancel := context.WithCancel(context.Background())
	a.cancel, a.done = cancel, make(chan struct{})
	a.t.Cleanup(a.Stop)
	go func() {
		defer close(a.done)
		go a.killOnLeaseExpiry(ctx)
		for ctx.Err() == nil {
			a.mu.Lock()
			partitioned := a.partitioned
			a.mu.Unlock()
			if !partitioned {
				if err := a.session(ctx); err != nil && ctx.Err() == nil {
					a.t.Logf("agent %s: %v", a.Name, err)
				}
			}
			retry.Sleep(ctx, 20*time.Millisecond)
		}
	}()
	return a
}

// Stop disconnects the agent. It does nothing if the agent is not running.
func (a *Agent) Stop() {
	if a.cancel == nil {
		return
	}
	a.cancel()
	<-a.done
	a.cancel = nil
}

// killOnLeaseExpiry kills every slice when the keeper's deadline passes.
func (a *Agent) killOnLeaseExpiry(ctx context.Context) {
	for ctx.Err() == nil {
		a.mu.Lock()
		fire := !a.deadline.IsZero() && time.Now().After(a.deadline)
		var all []*simSlice
		if fire {
			for _, s := range a.slices {
				all = append(all, s)
			}
		}
		a.mu.Unlock()
		for _, s := range all {
			s.cancel()
		}
		retry.Sleep(ctx, 5*time.Millisecond)
	}
}

// SetPartitioned disconnects the node from the control plane, or reconnects it.
func (a *Agent) SetPartitioned(partitioned bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.partitioned = partitioned
}

// Reboot kills all slices and reconnects with the given boot ID.
func (a *Agent) Reboot(bootID string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.slices {
		s.cancel()
	}
	a.slices = map[string]*simSlice{}
	a.BootID, a.deadline = bootID, time.Time{}
	if a.stream != nil {
		a.hangUp()
	}
}

func (a *Agent) session(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := v1.NewAgentServiceClient(a.API).Session(ctx)
	if err != nil {
		return err
	}
	a.mu.Lock()
	hello := &v1.Hello{
		Node: a.Name, BootId: a.BootID, Version: "sim", Capacity: a.Capacity, Program: a.Program, Addresses: a.Addresses,
		Jobs: a.Jobs, Systems: a.Systems, Gpus: a.GPUs, GpuModels: a.GPUModels, NotEnforced: a.NotEnforced,
		Workers: a.Workers, Features: a.features(),
	}
	for _, sl := range a.slices {
		hello.Slices = append(hello.Slices, sl.status)
	}
	a.stream, a.hangUp = s, cancel
	boot := a.BootID
	a.mu.Unlock()
	if err := a.send(s, &v1.AgentMessage{Message: &v1.AgentMessage_Hello{Hello: hello}}); err != nil {
		return err
	}
	sent := map[uint64]time.Time{}
	var sentMu sync.Mutex
	for {
		m, err := s.Recv()
		if err != nil {
			return err
		}
		switch {
		case m.GetWelcome() != nil:
			w := m.GetWelcome()
			a.mu.Lock()
			a.lease = time.Duration(w.LeaseMs) * time.Millisecond
			a.mu.Unlock()
			go func() {
				for n := uint64(1); ctx.Err() == nil; n++ {
					a.mu.Lock()
					sessionEnded := a.partitioned || a.BootID != boot
					a.mu.Unlock()
					if sessionEnded {
						cancel()
						return
					}
					now := time.Now()
					sentMu.Lock()
					sent[n] = now
					sentMu.Unlock()
					hb := &v1.Heartbeat{Seq: n, SentBoottime: now.UnixNano(), Healthy: true}
					if a.Clock != nil {
						hb.Now = timestamppb.New(a.Clock())
					}
					if a.send(s, &v1.AgentMessage{Message: &v1.AgentMessage_Heartbeat{Heartbeat: hb}}) != nil {
						return
					}
					retry.Sleep(ctx, time.Duration(w.HeartbeatMs)*time.Millisecond)
				}
			}()
		case m.GetHeartbeatAck() != nil:
			if a.Acks != nil {
				select {
				case a.Acks <- m.GetHeartbeatAck():
				default:
				}
			}
			sentMu.Lock()
			at := sent[m.GetHeartbeatAck().Seq]
			sentMu.Unlock()
			a.mu.Lock()
			if d := at.Add(a.lease); a.BootID == boot && d.After(a.deadline) {
				a.deadline = d
			}
			a.mu.Unlock()
		case m.GetLogRequest() != nil && !m.GetLogRequest().Cancel:
			go a.pushLog(ctx, m.GetLogRequest())
		case m.GetReplaceProgram() != nil:
			a.Replaces <- m.GetReplaceProgram()
		case m.GetDesired() != nil:
			a.apply(m.GetDesired())
			if generation := m.GetDesired().GetPurge(); generation > 0 { // This agent stores nothing.
				if _, err := v1.NewForgettingServiceClient(a.API).PurgeNode(ctx, &v1.PurgeNodeRequest{Done: generation}); err != nil {
					return err
				}
			}
		}
	}
}

// pushLog sends the text that a.Log returns for req, in chunks of three bytes.
func (a *Agent) pushLog(ctx context.Context, req *v1.LogRequest) {
	up, err := v1.NewAgentServiceClient(a.API).PushLog(ctx)
	if err != nil {
		return
	}
	offset := req.Offset
	err = up.Send(&v1.LogChunk{Id: req.Id})
	data := ""
	if a.Log != nil {
		data = a.Log(req)
	}
	for err == nil && offset < int64(len(data)) {
		n := min(3, int64(len(data))-offset)
		err = up.Send(&v1.LogChunk{Id: req.Id, Stream: req.Stream, Offset: offset, Data: []byte(data[offset : offset+n])})
		offset += n
	}
	_, _ = up.CloseAndRecv() // the reader may have disconnected, which is not a failure
}

func (a *Agent) send(s v1.AgentService_SessionClient, m *v1.AgentMessage) error {
	a.sendMu.Lock()
	defer a.sendMu.Unlock()
	return s.Send(m)
}

// apply starts and stops slices to match the desired state.
func (a *Agent) apply(d *v1.DesiredState) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.desired = d
	for _, k := range d.Acknowledged {
		if s := a.slices[simKey(k)]; s != nil && s.status.Phase == "exited" {
			delete(a.slices, simKey(k))
		}
	}
	want := map[string]bool{}
	for _, as := range d.Slices {
		k := simKey(as.Key)
		want[k] = true
		if a.slices[k] == nil {
			a.launch(as)
		}
	}
	for k, s := range a.slices {
		if !want[k] {
			s.cancel()
		}
	}
}

// launch starts a slice. The caller must hold a.mu.
func (a *Agent) launch(as *v1.SliceAssignment) {
	ctx, cancel := context.WithCancel(context.Background())
	s := &simSlice{cancel: cancel, status: &v1.SliceStatus{
		Run: as.Key.Run, Slice: as.Key.Slice, Epoch: as.Key.Epoch, Phase: "running", Started: timestamppb.Now(),
	}}
	a.slices[simKey(as.Key)] = s
	a.live.begin(a.Name, as)
	started := s.status.Started
	go a.report(s.status)
	go func() {
		e := a.Work(ctx, as)
		if ctx.Err() != nil {
			e = Exit{Exit: &v1.SliceExit{Reason: "killed"}}
		}
		a.live.end(a.Name, as)
		st := &v1.SliceStatus{
			Run: as.Key.Run, Slice: as.Key.Slice, Epoch: as.Key.Epoch, Phase: "exited",
			Started: started, Ended: timestamppb.Now(), Exit: e.Exit, Counts: e.Counts, Tasks: e.Tasks,
		}
		for block, data := range e.parts {
			digest, err := uploadWithRetry(a.c.Context(), a.API, as.Herd, []byte(data))
			if err != nil {
				st.Exit = &v1.SliceExit{Reason: "launch_failed", Message: err.Error(), Kind: "unavailable"}
				break
			}
			st.Parts = append(st.Parts, &v1.OutputPart{Block: block, Rows: min(int64(len(data)), 1), Bytes: int64(len(data)), Digest: digest})
		}
		a.mu.Lock()
		rebooted := a.slices[simKey(as.Key)] != s
		s.status = st
		a.mu.Unlock()
		if !rebooted {
			a.report(st)
		}
	}()
}

// ReportTasks reports the progress of a coordinator. It does nothing if the attempt is not running on this node.
func (a *Agent) ReportTasks(k *v1.SliceKey, tasks *v1.TaskReport) {
	a.mu.Lock()
	s := a.slices[simKey(k)]
	if s == nil || s.status.Phase != "running" {
		a.mu.Unlock()
		return
	}
	st := proto.CloneOf(s.status)
	st.Tasks, s.status = tasks, st
	a.mu.Unlock()
	a.report(st)
}

func (a *Agent) report(st *v1.SliceStatus) {
	a.mu.Lock()
	a.seq++
	s, seq, partitioned := a.stream, a.seq, a.partitioned
	a.mu.Unlock()
	if s != nil && !partitioned {
		_ = a.send(s, &v1.AgentMessage{Message: &v1.AgentMessage_Status{Status: &v1.StatusReport{Seq: seq, Slices: []*v1.SliceStatus{st}}}})
	}
}

// Running reports whether the agent was started and has not been stopped since.
func (a *Agent) Running() bool { return a.cancel != nil }

// DesiredState returns the last desired state that the agent received.
func (a *Agent) DesiredState() *v1.DesiredState {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.desired
}

// SliceCount returns the number of slices that are running, or whose exit has not been acknowledged.
func (a *Agent) SliceCount() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.slices)
}

// BlockUntil returns a function for Agent.Work. The function returns e when release is closed, and returns early if
// the slice is killed.
func BlockUntil(release <-chan struct{}, e Exit) func(context.Context, *v1.SliceAssignment) Exit {
	return func(ctx context.Context, _ *v1.SliceAssignment) Exit {
		select {
		case <-release:
			return e
		case <-ctx.Done():
			return Exit{}
		}
	}
}
