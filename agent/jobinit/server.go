package jobinit

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/wake"
)

// terminateTimeout is how long another node may take to acknowledge that the job is terminating. After that, the
// node is considered lost.
const terminateTimeout = 5 * time.Second

// Server serves StepService on one node of a job. The first node grants all steps, and tells the other nodes to run
// their tasks.
type Server struct {
	v1.UnimplementedStepServiceServer
	// HookDir holds the site's task prolog and epilog. It may be changed before Serve is called.
	HookDir string

	env       environment
	children  *Children
	addresses []string // addresses of the job's servers, by share
	rpc       *grpc.Server
	creds     credentials.TransportCredentials
	console   *console // the script's console; nil if this node runs no script

	allocation         *allocation
	terminating        atomic.Bool   // set once SIGTERM is being sent to all of the job's processes on this node
	terminateRequested chan struct{} // signalled when the first node announces that the job is terminating
	ended              chan struct{} // closed when end is set
	end                *v1.JobEnd

	mu             sync.Mutex
	peers          map[int32]*grpc.ClientConn
	free           []resources
	stepCounts     []int         // number of running steps on each share
	freed          chan struct{} // closed and replaced when free grows
	nextStepNumber int32         // number of the next step
	steps          map[*step]bool
	sessions       map[string]*session
	subscribers    map[*lockedCaller]bool // callers outside the job, which cannot read its error file
}

// NewServer returns the server for share l.Share. The caller must reap the children.
func NewServer(l *v1.JobLaunch, children *Children, addresses []string) (*Server, error) {
	env, err := newEnvironment(l, time.Now())
	creds, keyErr := job.Credentials(l.Script.GetKey())
	s := &Server{
		HookDir: siteHookDir, creds: creds,
		env: env, children: children, addresses: addresses, rpc: grpc.NewServer(grpc.Creds(creds)),
		terminateRequested: make(chan struct{}, 1), ended: make(chan struct{}), allocation: newAllocation(l),
		peers: map[int32]*grpc.ClientConn{}, free: jobResources(l.Job), stepCounts: make([]int, len(l.Job.Shares)), freed: make(chan struct{}), steps: map[*step]bool{},
		subscribers: map[*lockedCaller]bool{}, sessions: map[string]*session{},
	}
	v1.RegisterStepServiceServer(s.rpc, s)
	return s, errors.Join(err, keyErr)
}

// Serve serves calls until the job ends or Stop is called.
func (s *Server) Serve(l net.Listener) error {
	if err := s.rpc.Serve(l); !errors.Is(err, grpc.ErrServerStopped) {
		return err
	}
	return nil
}

// Stop cancels all calls.
func (s *Server) Stop() { s.rpc.Stop() }

// finish sends the job's result to all callers. The returned channel is closed once they have received all their
// output.
func (s *Server) finish(end *v1.JobEnd) <-chan struct{} {
	s.end = end
	close(s.ended)
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.rpc.GracefulStop()
	}()
	return done
}

// lockedCaller is a job.Caller whose Send is safe for concurrent use.
type lockedCaller struct {
	mu sync.Mutex
	job.Caller
}

func (c *lockedCaller) Send(m *v1.StepOutput) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Caller.Send(m)
}

func (c *lockedCaller) notice(text string) error {
	return c.Send(&v1.StepOutput{Message: &v1.StepOutput_Notice{Notice: text}})
}

// Open implements StepService.
func (s *Server) Open(stream grpc.BidiStreamingServer[v1.StepInput, v1.StepOutput]) error {
	first, err := job.RecvOpen(stream.Recv)
	if err == nil {
		err = s.open(stream.Context(), first, &lockedCaller{Caller: stream})
	}
	return apiclient.Status(err, nil)
}

func (s *Server) open(ctx context.Context, first *v1.StepInput, c *lockedCaller) error {
	open := first.GetOpen()
	switch {
	case open.Job != s.env.Job.Id:
		return errs.E(errs.NotFound, "", "this is job %d, not %d", s.env.Job.Id, open.Job)
	case open.GetPart() != nil:
		return s.servePart(open.GetPart(), c)
	case open.GetTerminate():
		wake.Up(s.terminateRequested)
		return nil
	case s.env.Share != 0:
		return s.forward(ctx, first, c)
	case open.GetStep() != nil && open.Session != "":
		return s.serveSession(first, c)
	case open.GetStep() != nil:
		return s.serveStep(ctx, open.GetStep(), c)
	case open.GetSignal() != nil:
		return s.signalStep(open.GetSignal(), c)
	case open.GetHold():
		return s.serveHold(c)
	}
	return s.serveAttach(open.GetAttach(), c)
}

// forward relays a call from a process on this node to the job's first node.
func (s *Server) forward(ctx context.Context, first *v1.StepInput, c *lockedCaller) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	head, err := s.call(ctx, 0)
	if err != nil {
		return err
	}
	return job.Relay(first, signalFilter{c, s}, head, cancel)
}

// signalFilter drops the SIGCONT and SIGTERM that srun forwards while the job is terminating. Each node already
// sends these signals to all of its processes, so the tasks would otherwise get them twice.
type signalFilter struct {
	job.Caller
	s *Server
}

func (c signalFilter) Recv() (*v1.StepInput, error) {
	for {
		m, err := c.Caller.Recv()
		if sig := syscall.Signal(m.GetSignal()); !c.s.terminating.Load() || sig != syscall.SIGTERM && sig != syscall.SIGCONT {
			return m, err
		}
	}
}

// call opens a stream to another node of the job. It waits if that node is still starting.
func (s *Server) call(ctx context.Context, share int32) (job.Callee, error) {
	conn, err := s.peer(share)
	if err != nil {
		return nil, err
	}
	return v1.NewStepServiceClient(conn).Open(ctx, grpc.WaitForReady(true))
}

func (s *Server) peer(share int32) (conn *grpc.ClientConn, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if conn = s.peers[share]; conn == nil {
		fastBackoff := backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.5, MaxDelay: 2 * time.Second}
		conn, err = grpc.NewClient("passthrough:///"+s.addresses[share], grpc.WithTransportCredentials(s.creds),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: fastBackoff, MinConnectTimeout: 250 * time.Millisecond}))
		s.peers[share] = conn
	}
	return conn, err
}

func (s *Server) openMessage(open *v1.StepOpen) *v1.StepInput {
	open.Job = s.env.Job.Id
	return &v1.StepInput{Message: &v1.StepInput_Open{Open: open}}
}

// announceEnd reports that the job is terminating to outside callers and to the nodes that have run tasks. It does
// not wait for responses. If a node does not respond, its connection is closed, which ends the steps that are
// waiting for that node.
func (s *Server) announceEnd(text string, onError func(error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.subscribers {
		go func() {
			if err := c.notice(text); err != nil {
				onError(err)
			}
		}()
	}
	for share, conn := range s.peers {
		go func() {
			if s.terminate(share) != nil {
				onError(conn.Close())
			}
		}()
	}
}

func (s *Server) terminate(share int32) error {
	ctx, cancel := context.WithTimeout(context.Background(), terminateTimeout)
	defer cancel()
	node, err := s.call(ctx, share)
	if err == nil {
		err = node.Send(s.openMessage(&v1.StepOpen{Purpose: &v1.StepOpen_Terminate{Terminate: true}}))
	}
	if err == nil {
		_, err = node.Recv()
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// subscribe registers a caller to be told why the job ends, until stop is called.
func (s *Server) subscribe(c *lockedCaller) (stop func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.subscribers[c] = true
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.subscribers, c)
	}
}
