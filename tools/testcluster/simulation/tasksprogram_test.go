package simulation

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/tasks"
	"github.com/runink/runink/pipeline/tasks/tasknet"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/tools/testcluster/simnet"
)

// The slices of a divided run use the real engine, coordinator, workers and network protocol. Only their source is
// replaced, by one whose files take virtual time to open.

const (
	dividedParam = "divided"
	sourceFiles  = 24
	rowsPerFile  = 20
)

// sortPlan returns the plan of a divided run.
func sortPlan() *plan.Plan {
	p := planOf(1, 500)
	p.Params = []plan.Param{{Name: dividedParam, Type: "bool", Default: "true"}}
	sort := plan.Block{Name: "sort", Kind: plan.KindStep, In: []string{"row"}, Out: "row", Step: &plan.Step{Kind: plan.StepSort, By: []string{"a"}, Blocking: true}}
	p.Blocks, p.Slices[0].Blocks = slices.Insert(p.Blocks, 1, sort), []string{"in", "sort", "out"}
	p.Edges = []plan.Edge{{From: "in", To: "sort", Schema: "row"}, {ID: 1, From: "sort", To: "out", Schema: "row"}}
	return p
}

func rowOf(n int) string { return fmt.Sprintf(`{"a":"%05d"}`+"\n", n) }

func sourceFile(index int) (data []byte) {
	for i := range rowsPerFile {
		data = append(data, rowOf(i*sourceFiles+index)...)
	}
	return data
}

// dividedRuns is what the slices of all divided runs share.
type dividedRuns struct {
	// readTime returns how long a slice needs to open a file of the source. It may crash the slice.
	readTime func(s *simSlice, role slicechan.Role, file int) time.Duration

	mu        sync.Mutex
	listeners map[string]netip.AddrPort // by the address of a slice
	ports     uint16
}

// taskSockets implements tasknet.Sockets. A slice uses a port of its node, and so shares the faults of that node's links.
type taskSockets struct {
	*dividedRuns
	host    netip.Addr
	process *simnet.Process
}

func (s taskSockets) Listen(ctx context.Context, address string) (net.Listener, error) {
	const firstPort = 20_000
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ports++
	s.listeners[address] = netip.AddrPortFrom(s.host, firstPort+s.ports)
	return s.process.Listen(ctx, s.listeners[address].String())
}

func (s taskSockets) Dial(ctx context.Context, address string) (net.Conn, error) {
	s.mu.Lock()
	to, ok := s.listeners[address]
	s.mu.Unlock()
	if !ok {
		return nil, syscall.ECONNREFUSED
	}
	return s.process.Dial(ctx, to.String())
}

// slowSource implements files.Source.
type slowSource struct {
	slice *simSlice
	role  slicechan.Role
}

func (slowSource) Splits(context.Context) (splits []files.Split, _ error) {
	for i := range sourceFiles {
		splits = append(splits, files.Split{Index: i, Name: fmt.Sprint(i, ".jsonl"), Size: int64(len(sourceFile(i))), Seekable: true})
	}
	return splits, nil
}

func (s slowSource) Open(ctx context.Context, split files.Split, position int64) (files.Reader, error) {
	err := retry.Sleep(ctx, s.slice.k.c.divided.readTime(s.slice, s.role, split.Index))
	return memoryFile{bytes.NewReader(sourceFile(split.Index)[position:])}, err
}

type memoryFile struct{ io.Reader }

func (memoryFile) Verify() error { return nil }
func (memoryFile) Close() error  { return nil }

// crash ends the slice as a fatal error in its process does.
func (s *simSlice) crash() {
	s.k.mu.Lock()
	defer s.k.mu.Unlock()
	if s.killed == nil {
		s.killed = &keeper.Exit{Reason: keeper.ReasonExited, Code: 2}
	}
	s.die()
}

// runDivided runs a slice of sortPlan in the role that the control plane has given it.
func (s *simSlice) runDivided(spec *slicechan.Spec) (err error) {
	var role slicechan.Role
	if spec.Scaling != nil {
		role = spec.Scaling.Role
	}
	if role == slicechan.RoleFirst {
		return s.finish(&slicechan.Done{Resize: &slicechan.Resize{InputBytes: sourceFiles * slicechan.DefaultTaskBytes}})
	}
	p := sortPlan()
	job := engine.Job{
		Plan: p, Slice: p.Slices[0].Name, Run: spec.Run, Epoch: spec.Epoch, Program: stock.Program(),
		Workers: 1, // More would wait for a mutex while one waits for the network.
		Memory:  16 << 20, Inputs: map[string]files.Source{"in": slowSource{s, role}}, Outputs: map[string]io.Writer{},
	}
	if job.Env, err = engine.NewEnv(p, spec.Params, sdk.NewContext(s.alive, nil, spec.Params, nil)); err != nil {
		return err
	}
	for _, out := range spec.Outputs {
		job.Outputs[out.Block] = s.files[out.FD-slicechan.FirstFD]
	}
	if role != "" {
		return s.runTasks(spec, job)
	}
	whole, err := engine.New(job) // No other node had room.
	if err != nil {
		return err
	}
	return s.report(whole.Run, nil)
}

func (s *simSlice) runTasks(spec *slicechan.Spec, job engine.Job) (err error) {
	c, scaling := s.k.c, spec.Scaling
	host := c.workers[slices.IndexFunc(c.workers, func(n *workerNode) bool { return n.name == s.k.node })].address
	sockets := taskSockets{c.divided, host, c.network.NewProcess(host)}
	context.AfterFunc(s.alive, sockets.process.Kill)
	endpoint := tasks.Endpoint{Run: spec.Run, Self: scaling.Self, Coordinator: scaling.Coordinator, TLS: *spec.TLS, PingAfter: 5 * time.Second}
	if scaling.Role == slicechan.RoleCoordinator {
		endpoint.Coordinator = scaling.Self
	}
	var network tasks.Network
	listening := make(chan struct{})
	worker, err := tasks.NewWorker(s.alive, tasks.WorkerConfig{Job: job, Self: scaling.Self, Coordinator: endpoint.Coordinator, Dial: func(p tasks.Peer) tasks.Client {
		<-listening
		return network.Dial(p)
	}})
	if err != nil {
		return err
	}
	defer func() { err = errs.Join(err, worker.Close()) }()
	if network, err = tasknet.ListenOn(s.alive, sockets, endpoint, worker); err != nil {
		return err
	}
	close(listening)
	defer func() { err = errs.Join(err, network.Close()) }()
	for scaling.Role == slicechan.RoleWorker {
		if _, err := s.step(pollInterval); err != nil {
			return err
		}
	}
	cfg := tasks.Config{TaskBytes: int64(len(sourceFile(0))), SavesWork: scaling.SavesWork}
	if cfg.Survivors, err = s.firstWorkers(); err != nil {
		return err
	}
	coordinator, err := tasks.NewCoordinator(s.alive, cfg, worker)
	if err != nil {
		return err
	}
	defer func() { err = errs.Join(err, coordinator.Close()) }()
	coordinator.SetWorkers(cfg.Survivors)
	return s.report(coordinator.Run, coordinator)
}

// firstWorkers waits for the agent's list of workers.
func (s *simSlice) firstWorkers() ([]tasks.Peer, error) {
	for {
		received, err := s.step(pollInterval)
		if err != nil {
			return nil, err
		}
		for _, m := range slices.Backward(received) {
			if m.Workers != nil {
				return m.Workers.List, nil
			}
		}
	}
}

// report calls run, and sends its result to the agent. Meanwhile it connects coordinator, if not nil, to the agent.
func (s *simSlice) report(run func(context.Context) (*engine.Outcome, error), coordinator *tasks.Coordinator) error {
	var (
		outcome *engine.Outcome
		failure error
		ended   = make(chan struct{})
	)
	go func() {
		defer close(ended)
		outcome, failure = run(s.alive)
	}()
	if err := s.serveUntil(ended, coordinator); err != nil {
		s.die()
		<-ended
		return err
	}
	if failure != nil {
		s.k.c.event("%s fails: %v", s.spec.ID, failure)
		fail := &slicechan.Fail{Kind: errs.KindOf(failure).String(), Message: failure.Error()}
		return s.request(slicechan.Up{Seq: 1, Fail: fail}, func(m message) bool { return m.Ack == 1 })
	}
	done := &slicechan.Done{}
	if coordinator != nil {
		done.Tasks = coordinator.Report()
	}
	for _, p := range outcome.Parts {
		done.Parts = append(done.Parts, slicechan.Part{Block: p.Block, Rows: p.Rows, Bytes: p.Bytes, Digest: p.Digest})
	}
	s.k.c.oracle.completed(s.execution)
	return s.finish(done)
}

// serveUntil passes on the coordinator's requests for workers and the agent's lists of them. It sends only changes,
// because a full socket would stop the virtual time.
func (s *simSlice) serveUntil(ended <-chan struct{}, coordinator *tasks.Coordinator) error {
	for sent := ""; ; {
		received, err := s.step(pollInterval)
		if err != nil {
			return err
		}
		select {
		case <-ended:
			return nil
		default:
		}
		if coordinator == nil {
			continue
		}
		for _, m := range received {
			if m.Workers != nil {
				coordinator.SetWorkers(m.Workers.List)
			}
			if m.Hello != nil {
				sent = ""
			}
		}
		report := coordinator.Report()
		saved := 0
		for _, stage := range report.Stages {
			saved += stage.Saved
		}
		if request := fmt.Sprint(report.Want, report.Release, saved); request != sent {
			sent = request
			if err := s.send(slicechan.Up{Progress: &slicechan.Progress{Tasks: report}}); err != nil {
				return err
			}
		}
	}
}
