package job

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/runink/runink/agent/workload"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slurm/job"
)

// stepProxy forwards local users' StepService calls to the leader.
type stepProxy struct {
	apiv1.UnimplementedStepServiceServer
	ctx    context.Context
	leader apiv1.StepServiceClient
	calls  chan struct{} // semaphore for open calls
}

// maxStepCalls limits the number of concurrent calls from this host's users. It also limits, separately, the number
// of concurrent calls to this host's jobs. A limit is needed because all of these calls share the agent's connection
// to the leader, which allows 1,024 streams.
const maxStepCalls = 256

// Open relays a call to the leader. If the caller dies, Open releases the caller's allocation or session. The job
// cannot do this itself, because it sees only a broken stream. The stream also breaks when an agent or the leader
// restarts, and allocations and sessions must survive such restarts.
func (p stepProxy) Open(user grpc.BidiStreamingServer[apiv1.StepInput, apiv1.StepOutput]) error {
	first, err := job.RecvOpen(user.Recv)
	if err != nil {
		return apiclient.Status(err, nil)
	}
	select {
	case p.calls <- struct{}{}:
		defer func() { <-p.calls }()
	default:
		return apiclient.Status(errTooManyCalls(), nil)
	}
	first.GetOpen().CallerUid = callerUID(user.Context())
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	defer context.AfterFunc(user.Context(), func() { time.AfterFunc(releaseTimeout, cancel) })()
	leader, err := p.leader.Open(ctx)
	if err != nil {
		return apiclient.Status(err, nil)
	}
	return apiclient.Status(job.Relay(first, discardAfterDisconnect{user}, leader, func() {
		release := &apiv1.StepInput{Message: &apiv1.StepInput_Release{Release: &apiv1.JobEnd{Signal: int32(syscall.SIGHUP)}}}
		held := first.GetOpen().GetHold() || first.GetOpen().Session != ""
		if !held || p.ctx.Err() != nil || leader.Send(release) != nil {
			cancel()
		}
	}), nil)
}

// discardAfterDisconnect discards output once the caller has disconnected, so that the call stays open until the job
// has received the release.
type discardAfterDisconnect struct {
	grpc.BidiStreamingServer[apiv1.StepInput, apiv1.StepOutput]
}

func (u discardAfterDisconnect) Send(m *apiv1.StepOutput) error {
	if u.BidiStreamingServer.Send(m) != nil {
		<-u.Context().Done() // a failed send ends the stream
	}
	return nil
}

func errTooManyCalls() error {
	return errs.E(errs.Unavailable, "", "the host has reached its limit of %d concurrent calls to jobs", maxStepCalls).WithHint("to run many steps, start them from an sbatch script")
}

// releaseTimeout is the longest that a call can outlive its caller.
const releaseTimeout = 10 * time.Second

// ServeStepCalls listens to the leader for incoming calls, and connects each call to its job on this node, until ctx
// is done.
func (rn *Runner) ServeStepCalls(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	leader, openCalls := apiv1.NewStepServiceClient(rn.node.API()), new(atomic.Int32)
	for b := retry.Jittered(rn.node.Scaled(100*time.Millisecond), rn.node.Scaled(2*time.Second)); ctx.Err() == nil; {
		calls, err := leader.Listen(ctx, &apiv1.ListenForStepsRequest{})
		if err == nil {
			err = job.CopyStream(calls.Recv, func(c *apiv1.StepCall) error {
				b.Reset()
				wg.Go(func() {
					defer openCalls.Add(-1)
					if err := rn.serveStepCall(ctx, leader, c, openCalls.Add(1) > maxStepCalls); err != nil && ctx.Err() == nil {
						rn.deps.Log.Warn("failed to serve a call to a job", "run", c.Run, "err", err)
					}
				})
				return nil
			})
		}
		if b.Wait(ctx) == nil {
			rn.deps.Log.Debug("resuming listening for calls to jobs", "err", err)
		}
	}
}

func (rn *Runner) serveStepCall(ctx context.Context, leader apiv1.StepServiceClient, c *apiv1.StepCall, overLimit bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	user, err := leader.Answer(ctx)
	if err != nil {
		return err
	}
	if err := user.Send(&apiv1.StepOutput{Message: &apiv1.StepOutput_Call{Call: c.Id}}); err != nil {
		return err
	}
	first, err := user.Recv()
	if err != nil {
		return err
	}
	caller := &leaderCaller{BidiStreamingClient: user}
	failure := errTooManyCalls()
	if !overLimit {
		failure = apiclient.FromStatus("enter the job", rn.enterJob(ctx, c.Run, first, caller))
	}
	if err := failure; err != nil {
		f := &apiv1.StepFailure{Kind: errs.KindOf(err).String(), Message: err.Error(), Hint: errs.HintOf(err)}
		if err := user.Send(&apiv1.StepOutput{Message: &apiv1.StepOutput_Failure{Failure: f}}); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	if err := user.CloseSend(); err != nil {
		return err
	}
	// Wait for the leader to end the call. Cancelling it earlier would drop messages that the leader has not read
	// yet.
	for err == nil {
		_, err = caller.Recv()
	}
	return nil
}

// leaderCaller is a caller whose messages are relayed by the leader. The leader ends the stream when the caller
// disconnects. Recv is safe for concurrent use.
type leaderCaller struct {
	grpc.BidiStreamingClient[apiv1.StepOutput, apiv1.StepInput]
	mu sync.Mutex
}

func (c *leaderCaller) Recv() (*apiv1.StepInput, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m, err := c.BidiStreamingClient.Recv()
	if errors.Is(err, io.EOF) {
		err = context.Canceled
	}
	return m, err
}

// enterJob relays a call to a job's init process.
func (rn *Runner) enterJob(ctx context.Context, run string, first *apiv1.StepInput, caller job.Caller) error {
	pidfd, r := rn.jobProcess(ctx, run, first.GetOpen().GetPort() == 0)
	if pidfd == nil {
		return errs.E(errs.Unavailable, "", "the job is not currently running on node %s", rn.node.Name())
	}
	// Retry, because the init process starts listening shortly after its launch, and a long preparation may have
	// used up the caller's own retry period.
	dial := func(ctx context.Context, address string) (c net.Conn, err error) {
		for b := retry.Jittered(2*time.Millisecond, 200*time.Millisecond); ; {
			if r.Network == job.NodeNetwork {
				c, err = (&net.Dialer{}).DialContext(ctx, "tcp", address)
			} else {
				c, err = workload.DialInSlice(ctx, pidfd, "tcp", address)
			}
			if currentPidfd, _ := rn.jobProcess(ctx, run, false); currentPidfd != pidfd || !errors.Is(err, syscall.ECONNREFUSED) || b.Wait(ctx) != nil {
				return c, err
			}
		}
	}
	if port := first.GetOpen().GetPort(); port != 0 {
		if r.Network == job.NodeNetwork { // Reject the call, because the port could belong to any service on the node.
			return errs.E(errs.Unimplemented, "", "the job uses its node's network").WithHint("run the model server in a partition without --network node")
		}
		return rn.connectPort(ctx, pidfd, port, caller)
	}
	creds, err := job.Credentials(r.Key)
	if err != nil {
		return err
	}
	conn, err := grpc.NewClient("passthrough:///"+job.LocalSteps, grpc.WithTransportCredentials(creds), grpc.WithContextDialer(dial))
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	initStream, err := apiv1.NewStepServiceClient(conn).Open(ctx)
	if err != nil {
		return err
	}
	return job.Relay(first, caller, initStream, cancel)
}

// jobProcess returns a pidfd for the init process of a run's job on this node, or nil. If wait is set, it waits
// while the job is being prepared. Preparation may wait for a system, a prolog or a file server, and so can outlast
// the caller's retries.
func (rn *Runner) jobProcess(ctx context.Context, run string, wait bool) (*os.File, *workload.JobRecord) {
	for _, t := range rn.deps.Jobs() {
		if jobRun, _, _ := t.Key(); jobRun != run {
			continue
		}
		if wait {
			select {
			case <-t.prepared:
			case <-ctx.Done():
			}
		}
		if pidfd := t.process.Load(); pidfd != nil {
			return pidfd, cmp.Or(t.launchRecord(), &workload.JobRecord{})
		}
	}
	return nil, nil
}
