package jobs

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"strconv"
	"sync"
	"time"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// answerTime is how long a host has to answer a call, before the time scale.
const answerTime = 10 * time.Second

// StepService defines StepService. It keeps no state: calls end with the leadership.
func StepService(reach Reach) service.Definition {
	nodes := service.Rule{Allow: service.Nodes()}
	return service.Definition{
		Desc: &v1.StepService_ServiceDesc,
		Rules: map[string]service.Rule{
			v1.StepService_Open_FullMethodName:    usersRule(),
			v1.StepService_Listen_FullMethodName:  nodes,
			v1.StepService_Answer_FullMethodName:  nodes,
			v1.StepService_Connect_FullMethodName: nodes,
		},
		New: func(h *service.Host, r *runs.Manager) any {
			return &relay{jobs: newServer(h, r), reach: reach, hosts: map[string]*listener{}, calls: map[callKey]*call{}}
		},
	}
}

// relay joins the stream of a user to a stream of the job's host. The leader never dials a node, so the host has to call.
type relay struct {
	v1.UnimplementedStepServiceServer
	jobs  *server
	reach Reach

	mu      sync.Mutex
	hosts   map[string]*listener // by node
	calls   map[callKey]*call    // that wait for their host
	deposed <-chan struct{}      // closed when this replica's last leadership has ended
}

// listener is how a node hears of calls.
type listener struct {
	calls chan *v1.StepCall
	stop  context.CancelFunc // ends the node's newest call of Listen
}

type callKey struct{ node, id string }

type call struct {
	host chan job.Callee // has room for the one answer
	over <-chan struct{}
}

// Lead implements service.Leader.
func (r *relay) Lead(ctx context.Context) error {
	r.mu.Lock()
	r.deposed = ctx.Done()
	r.mu.Unlock()
	<-ctx.Done()
	return nil
}

// callsOf returns the calls for a node, and the end of the leadership.
func (r *relay) callsOf(node string) (chan *v1.StepCall, <-chan struct{}, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.deposed == nil {
		return nil, nil, errNotLeading()
	}
	if r.hosts[node] == nil {
		r.hosts[node] = &listener{make(chan *v1.StepCall), func() {}}
	}
	return r.hosts[node].calls, r.deposed, nil
}

func errNotLeading() error {
	return errs.E(errs.Unavailable, "", "this control node does not lead").WithHint("try again")
}

// Listen implements StepService.
func (r *relay) Listen(_ *v1.ListenForStepsRequest, out grpc.ServerStreamingServer[v1.StepCall]) error {
	node := service.CallerOf(out.Context()).Node()
	calls, deposed, err := r.callsOf(node)
	if err != nil {
		return err
	}
	// The stream of a host that was restarted may look alive for a while, and would swallow calls.
	ctx, cancel := context.WithCancel(out.Context())
	defer cancel()
	r.mu.Lock()
	r.hosts[node].stop()
	r.hosts[node].stop = cancel
	r.mu.Unlock()
	for err == nil {
		select {
		case c := <-calls:
			err = out.Send(c)
		case <-deposed:
			err = errNotLeading()
		case <-ctx.Done():
			return nil
		}
	}
	return err
}

// Open implements StepService.
func (r *relay) Open(user grpc.BidiStreamingServer[v1.StepInput, v1.StepOutput]) error {
	first, err := job.Opening(user.Recv)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(user.Context())
	defer cancel()
	row, err := r.jobs.running(ctx, first.GetOpen())
	if err != nil {
		return err
	}
	host, err := r.connect(ctx, row)
	if err != nil {
		return err
	}
	err = job.Relay(first, user, answering{host}, cancel)
	if _, ours := errors.AsType[*errs.Error](err); err != nil && !ours {
		return errs.E(errs.Unavailable, "", "the connection to node %s was lost: %w", row.Node, err)
	}
	return err
}

// running returns a job that the caller owns and that has its nodes, after the audit log has recorded the entry.
//
// Errors: Exhausted while it waits, and Conflict after its end.
func (s *server) running(ctx context.Context, open *v1.StepOpen) (*v1.Job, error) {
	v, who, err := s.openAsUser(ctx, open.CallerUid)
	if err != nil {
		return nil, err
	}
	r, err := who.find(v, open.Job)
	if err != nil {
		return nil, err
	}
	if !r.ownedBy(who.user) {
		return nil, errs.E(errs.Denied, "", "job %d belongs to %s", open.Job, r.User).WithHint("only its owner may enter a job")
	}
	t, active, err := activeTasks.Get(v, key(r.ID, open.Job))
	if err != nil {
		return nil, err
	}
	if active && t.State != job.Pending {
		return r.taskRow(t), s.auditEntry(ctx, who.principal, r.Spec.Herd, open)
	}
	ended, known, err := endedTasks.Get(v, key(r.ID, open.Job))
	switch {
	case err != nil:
		return nil, err
	case active || !known && !r.over() && open.Job == r.ID:
		return nil, errs.E(errs.Exhausted, "", "job %d is pending", open.Job).WithHint("`squeue -j %d` says why", open.Job)
	case ended.Message != "":
		return nil, errs.E(errs.Conflict, "", "job %d has ended as %s: %s", open.Job, ended.State, ended.Message).WithHint("`sacct -j %d` shows more", open.Job)
	}
	return nil, errs.E(errs.Conflict, "", "job %d has ended", open.Job).WithHint("`sacct -j %d` shows how", open.Job)
}

// auditEntry records a call that gives its caller access to the inside of a job.
func (s *server) auditEntry(ctx context.Context, principal, herd string, open *v1.StepOpen) error {
	record := map[string]string{"job": strconv.FormatUint(open.Job, 10), "herd": herd}
	switch open.Purpose.(type) {
	case *v1.StepOpen_Step:
		record["purpose"] = "step"
	case *v1.StepOpen_Attach:
		record["purpose"] = "attach"
	case *v1.StepOpen_Port:
		record["purpose"] = "port"
	default:
		return nil
	}
	return s.h.ProposeAs(ctx, principal, cmdEnter, record, "", nil)
}

func recordEntry(tx *barn.Tx, _ barn.Meta, record map[string]string) (any, error) {
	tx.Audit(record)
	return nil, nil
}

// connect has the first node of a job call Answer. That call lasts until ctx ends.
func (r *relay) connect(ctx context.Context, j *v1.Job) (job.Callee, error) {
	calls, _, err := r.callsOf(j.Node)
	if err != nil {
		return nil, err
	}
	k, c := callKey{j.Node, rand.Text()}, &call{make(chan job.Callee, 1), ctx.Done()}
	r.mu.Lock()
	r.calls[k] = c
	r.mu.Unlock()
	defer r.take(k)
	late := time.After(time.Duration(float64(answerTime) * max(1, r.jobs.h.TimeScale)))
	for {
		select {
		case calls <- &v1.StepCall{Id: k.id, Run: j.Run}:
			calls = nil
		case host := <-c.host:
			return host, nil
		case <-late:
			return nil, errs.E(errs.Unavailable, "", "node %s does not answer", j.Node)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (r *relay) take(k callKey) *call {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.calls[k]
	delete(r.calls, k)
	return c
}

// Answer implements StepService.
func (r *relay) Answer(host grpc.BidiStreamingServer[v1.StepOutput, v1.StepInput]) error {
	first, err := host.Recv()
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	c := r.take(callKey{service.CallerOf(host.Context()).Node(), first.GetCall()})
	if c == nil {
		return errs.E(errs.NotFound, "", "no such call waits for this node").WithField("call")
	}
	c.host <- host
	select {
	case <-c.over:
	case <-host.Context().Done():
	}
	return nil
}

// answering turns the failure that a host reports into the error of its stream.
type answering struct{ job.Callee }

func (a answering) Recv() (*v1.StepOutput, error) {
	m, err := a.Callee.Recv()
	if f := m.GetFailure(); f != nil {
		kind, _ := errs.ParseKind(f.Kind)
		return nil, errs.E(kind, "", "%s", f.Message).WithHint("%s", f.Hint)
	}
	return m, err
}
