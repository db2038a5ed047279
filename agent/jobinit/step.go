package jobinit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"syscall"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/wake"
)

// step is the first node's view of a running step. It only relays messages between srun and the nodes.
type step struct {
	grant *v1.StepGrant
	ssh   bool // the step is an SSH server

	mu    sync.Mutex
	nodes map[int32]func(*v1.StepInput) error // by share
}

// Send forwards a message to the relevant nodes. It ignores errors, because relayNodeOutput reports a lost node.
func (x *step) Send(m *v1.StepInput) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.send(m)
	return nil
}

func (x *step) send(m *v1.StepInput) {
	for share, send := range x.nodes {
		if pmi := cmp.Or(m.GetPmi(), m.GetPmix()); pmi != nil && (uint(pmi.Rank) >= uint(len(x.grant.Tasks)) || x.grant.Tasks[pmi.Rank].Share != share) {
			continue
		}
		if send(m) != nil {
			delete(x.nodes, share)
		}
	}
}

func signalInput(sig syscall.Signal) *v1.StepInput {
	return &v1.StepInput{Message: &v1.StepInput_Signal{Signal: int32(sig)}}
}

// serveStep runs a step until all of its tasks have exited. It kills the tasks if the caller disconnects.
func (s *Server) serveStep(ctx context.Context, shape *v1.StepShape, c *lockedCaller) error {
	r, err := s.env.requestOf(shape)
	for i := 0; err == nil && i < len(r.notices); i++ {
		err = c.notice(r.notices[i])
	}
	if err == nil {
		err = s.awaitResumption(ctx, c)
	}
	if err != nil {
		return err
	}
	grant, release, err := s.reserve(ctx, r, c)
	if err != nil {
		return err
	}
	defer release()
	// The streams outlive the caller, so that the step holds its CPUs until its tasks are dead.
	callCtx, hangUp := context.WithCancel(context.WithoutCancel(ctx))
	defer hangUp()
	stopCancel := context.AfterFunc(ctx, hangUp)
	remoteNodes, err := s.callNodes(callCtx, grant)
	if !stopCancel() || err != nil {
		return errors.Join(err, ctx.Err())
	}
	if err := c.Send(&v1.StepOutput{Message: &v1.StepOutput_Grant{Grant: grant}}); err != nil {
		return err
	}
	launch, err := receiveLaunch(c, grant)
	if err != nil {
		return err
	}
	if launch.GetLaunch().Outside {
		defer s.subscribe(c)()
	}
	x := &step{grant: grant, ssh: startsSSHServer(launch.GetLaunch()), nodes: map[int32]func(*v1.StepInput) error{}}
	var wg sync.WaitGroup
	for share, node := range remoteNodes {
		x.nodes[share] = node.Send
		wg.Go(func() { relayNodeOutput(grant, share, node, c) })
	}
	// Hold the lock, so that a signal that arrives during startup waits until the tasks have started.
	x.mu.Lock()
	defer s.register(x)()
	x.send(launch)
	if shares, _ := sharesOf(grant); shares[0] == s.env.Share {
		p := s.startTasks(grant, launch.GetLaunch(), c)
		x.nodes[s.env.Share] = p.receive
		wg.Go(p.wait)
	}
	x.mu.Unlock()
	go passInput(signalFilter{c, s}, x.Send)
	wg.Wait()
	return nil
}

// passInput forwards a caller's messages to the tasks, and kills the tasks when the caller's stream ends.
func passInput(c job.Caller, send func(*v1.StepInput) error) {
	for done := false; !done; {
		m, err := c.Recv()
		if err != nil {
			m = signalInput(syscall.SIGKILL)
		}
		done = send(m) != nil || err != nil
	}
}

func receiveLaunch(c job.Caller, g *v1.StepGrant) (*v1.StepInput, error) {
	m, err := c.Recv()
	if l := m.GetLaunch(); err == nil && (len(l.GetArgs())+len(l.GetPrograms().GetArgs())+len(l.GetPrograms().GetConfiguration()) == 0 || len(l.Inputs) != 0 && len(l.Inputs) != len(g.Tasks)) {
		err = invalid("the step must specify a program, and inputs for either all tasks or none")
	}
	return m, err
}

// awaitResumption defers a step while the job is suspended. Its tasks would start stopped, and could not be
// interrupted.
func (s *Server) awaitResumption(ctx context.Context, c *lockedCaller) error {
	resumed := s.children.resumption()
	if resumed == nil {
		return nil
	}
	if err := c.notice("the job is suspended; waiting for an operator to resume it"); err != nil {
		return err
	}
	select {
	case <-resumed:
		return nil
	case <-s.ended:
		return errs.E(errs.Conflict, "", "the job has ended")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// reserve waits until enough resources are free for the step. Scripts that start many steps with "srun … &" rely
// on this.
func (s *Server) reserve(ctx context.Context, r *request, c *lockedCaller) (*v1.StepGrant, func(), error) {
	for notified := false; ; notified = true {
		s.mu.Lock()
		free, freed := s.free, s.freed
		if r.Overlap {
			free = jobResources(s.env.Job)
		}
		r.preferIdle(s.stepCounts)
		tasks, taken := r.allocate(free)
		g := &v1.StepGrant{Number: s.nextStepNumber, Tasks: tasks, CpusPerTask: r.CpusPerTask, Pmix: true, Programs: true, Memory: r.memoryLimits(taken)}
		if tasks != nil {
			s.nextStepNumber++
			s.countStep(g, 1)
		}
		s.mu.Unlock()
		if tasks != nil {
			g.Variables, g.KillOnBadExit = s.jobVariables(), s.env.Policy.GetKillOnBadExit()
			g.TotalMemory, g.TotalGpus = r.totals(taken)
			return g, func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				releaseResources(free, taken)
				s.countStep(g, -1)
				wake.All(&s.freed)
			}, nil
		}
		if !notified {
			if err := c.notice("waiting for other steps to release the job's CPUs, GPUs or memory (use --overlap to share them)"); err != nil {
				return nil, nil, err
			}
		}
		select {
		case <-freed:
		case <-s.ended:
			return nil, nil, errs.E(errs.Conflict, "", "the job has ended")
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}

// countStep adds change to the step count of each of the step's shares. The caller must hold s.mu.
func (s *Server) countStep(g *v1.StepGrant, change int) {
	shares, _ := sharesOf(g)
	for _, share := range shares {
		s.stepCounts[share] += change
	}
}

func (s *Server) jobVariables() []string {
	v := variables{}
	s.env.setJobVars(v)
	return v.list()
}

// callNodes opens a stream to each of the step's other nodes, and returns the streams by share.
func (s *Server) callNodes(ctx context.Context, g *v1.StepGrant) (map[int32]job.Callee, error) {
	nodes := map[int32]job.Callee{}
	shares, _ := sharesOf(g)
	for _, share := range shares {
		if share == s.env.Share {
			continue
		}
		node, err := s.call(ctx, share)
		if err == nil {
			err = node.Send(s.openMessage(&v1.StepOpen{Purpose: &v1.StepOpen_Part{Part: g}}))
		}
		if err != nil {
			return nil, errs.E(errs.Unavailable, "", "node %s is not responding: %w", s.env.Job.Shares[share].Node, err)
		}
		nodes[share] = node
	}
	return nodes, nil
}

// relayNodeOutput forwards another node's output to the caller. If the node is lost, it reports the node's
// unfinished tasks as failed. It keeps reading after the caller disconnects, because only the end of the stream
// shows that the tasks are dead.
func relayNodeOutput(g *v1.StepGrant, share int32, node job.Callee, c *lockedCaller) {
	callerGone := false
	send := func(m *v1.StepOutput) { callerGone = callerGone || c.Send(m) != nil }
	ended := map[int32]bool{}
	m, err := node.Recv()
	for ; err == nil; m, err = node.Recv() {
		if end := m.GetTaskEnd(); end != nil {
			ended[end.Rank] = true
		}
		send(m)
	}
	for rank, t := range g.Tasks {
		if t.Share == share && !ended[int32(rank)] && !errors.Is(err, io.EOF) {
			send(&v1.StepOutput{Message: &v1.StepOutput_TaskEnd{TaskEnd: &v1.TaskEnd{Rank: int32(rank), Code: 1, Error: fmt.Sprint("the node was lost: ", err)}}})
		}
	}
}

func (s *Server) register(x *step) (remove func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.steps[x] = true
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.steps, x)
	}
}

// SignalSteps sends a signal to the tasks of all steps. Only the job's first node tracks steps.
// SSH sessions get only SIGKILL, because a signal that asks the tasks for a checkpoint would end shells and editors.
func (s *Server) SignalSteps(sig syscall.Signal) (err error) {
	for _, x := range s.running() {
		if !x.ssh || sig == syscall.SIGKILL {
			err = errors.Join(err, x.Send(signalInput(sig)))
		}
	}
	return err
}

func (s *Server) running() []*step {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.steps))
}

func (s *Server) signalStep(req *v1.StepSignal, c *lockedCaller) error {
	for _, x := range s.running() {
		if x.grant.Number == req.Step {
			return errors.Join(x.Send(signalInput(syscall.Signal(req.Signal))), c.Send(&v1.StepOutput{Message: &v1.StepOutput_Grant{Grant: x.grant}}))
		}
	}
	return errs.E(errs.Conflict, "", "step %d.%d is not running", s.env.Job.Id, req.Step).WithHint("run `sacct -j %d` to list the steps", s.env.Job.Id)
}

// servePart runs the tasks of a step that the job's first node has placed on this node.
func (s *Server) servePart(g *v1.StepGrant, c *lockedCaller) error {
	if slices.ContainsFunc(g.Tasks, func(t *v1.StepTask) bool { return uint(t.Share) >= uint(len(s.env.Job.Shares)) }) {
		return invalid("the step references a node that is not part of the job")
	}
	launch, err := receiveLaunch(c, g)
	if err != nil {
		return err
	}
	p := s.startTasks(g, launch.GetLaunch(), c)
	go passInput(signalFilter{c, s}, p.receive)
	p.wait()
	return nil
}
