package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

// What one local user may take of the agent. A further connection is closed.
const (
	userConnections = 512
	userRequestSize = 1 << 20
)

const (
	socketWindow = 256 << 10
	callWorkers  = 32
)

// ServeJobs answers the Slurm commands of local users at a socket until ctx ends. The kernel says which user calls, and
// the leader decides whether this node may vouch for that user.
func (a *Agent) ServeJobs(ctx context.Context, socket string) error {
	l, err := listenForUsers(socket, a.cfg.OwnUser)
	if err != nil {
		return err
	}
	// A fixed window spares each call the pings by which gRPC measures a network, and workers spare it the growth of a stack.
	s := grpc.NewServer(grpc.MaxRecvMsgSize(userRequestSize), grpc.MaxConcurrentStreams(1), grpc.WaitForHandlers(true),
		grpc.StaticStreamWindowSize(socketWindow), grpc.StaticConnWindowSize(socketWindow), grpc.NumStreamWorkers(callWorkers))
	leader := apiv1.NewJobServiceClient(a.cfg.API)
	jobs := jobProxy{leader: leader, submitter: &submitter{leader: leader}, waits: make(chan struct{}, openWaits)}
	stopPlain, err := servePlain(ctx, socket, a.cfg.OwnUser, jobs)
	if err != nil {
		return errors.Join(err, l.Close())
	}
	defer stopPlain()
	apiv1.RegisterJobServiceServer(s, jobs)
	apiv1.RegisterJobStreamServiceServer(s, jobStream{jobs: jobs})
	apiv1.RegisterStepServiceServer(s, stepProxy{life: ctx, leader: apiv1.NewStepServiceClient(a.cfg.API), calls: make(chan struct{}, openCalls)})
	var wg sync.WaitGroup
	defer wg.Wait()
	answering, stop := context.WithCancel(ctx)
	defer stop()
	wg.Go(func() { a.answerSteps(answering) })
	defer context.AfterFunc(ctx, s.Stop)()
	if err := s.Serve(l); ctx.Err() == nil {
		return errs.Wrap("serve "+socket, err)
	}
	return nil
}

// userAddr is the uid at the other end of a connection.
type userAddr uint32

func (userAddr) Network() string  { return "unix" }
func (u userAddr) String() string { return fmt.Sprint("uid ", uint32(u)) }

// userListener gives each connection its user as the remote address, and counts the connections of each user.
type userListener struct {
	*net.UnixListener
	own  userAddr // stands for root; see Config.OwnUser
	mu   sync.Mutex
	open map[userAddr]int
}

// Accept implements net.Listener.
func (l *userListener) Accept() (net.Conn, error) {
	for {
		c, err := l.AcceptUnix()
		if err != nil {
			return nil, err
		}
		user, err := peerUser(c)
		if err != nil {
			return nil, errors.Join(err, c.Close())
		}
		user = cmp.Or(user, l.own)
		conn := &userConn{Conn: c, user: user, leave: sync.OnceFunc(func() { l.count(user, -1) })}
		if l.count(user, 1) <= userConnections {
			return conn, nil
		}
		conn.Close()
	}
}

func (l *userListener) count(user userAddr, d int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open[user] += d; l.open[user] == 0 {
		delete(l.open, user)
	}
	return l.open[user]
}

func peerUser(c *net.UnixConn) (userAddr, error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var cred *unix.Ucred
	controlErr := raw.Control(func(fd uintptr) { cred, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err := errors.Join(controlErr, err); err != nil {
		return 0, err
	}
	return userAddr(cred.Uid), nil
}

type userConn struct {
	net.Conn
	user  userAddr
	leave func()
}

func (c *userConn) RemoteAddr() net.Addr { return c.user }

func (c *userConn) Close() error {
	c.leave()
	return c.Conn.Close()
}

// callerUID returns the user of a call. Without one it returns a uid that nobody can have.
func callerUID(ctx context.Context) uint32 {
	if p, ok := peer.FromContext(ctx); ok {
		if user, ok := p.Addr.(userAddr); ok {
			return uint32(user)
		}
	}
	return math.MaxUint32
}

// jobProxy passes the calls of users on. Launch is left out: it is the node's own.
type jobProxy struct {
	apiv1.UnimplementedJobServiceServer
	leader    apiv1.JobServiceClient
	submitter *submitter
	waits     chan struct{} // has a token for each call of Wait that may block
}

func passed[T any](answer T, err error) (T, error) { return answer, apiclient.Status(err, nil) }

func (p jobProxy) Submit(ctx context.Context, req *apiv1.SubmitJobRequest) (*apiv1.SubmitJobResponse, error) {
	req.CallerUid = callerUID(ctx)
	return passed(p.submitter.submit(ctx, req))
}

func (p jobProxy) Change(ctx context.Context, req *apiv1.ChangeJobRequest) (*apiv1.ChangeJobResponse, error) {
	req.CallerUid = callerUID(ctx)
	return passed(p.leader.Change(ctx, req))
}

func (p jobProxy) ListPartitions(ctx context.Context, req *apiv1.ListPartitionsRequest) (*apiv1.ListPartitionsResponse, error) {
	req.CallerUid = callerUID(ctx)
	return passed(p.leader.ListPartitions(ctx, req))
}

func (p jobProxy) List(req *apiv1.ListJobsRequest, out grpc.ServerStreamingServer[apiv1.ListJobsResponse]) error {
	req.CallerUid = callerUID(out.Context())
	in, err := p.leader.List(out.Context(), req)
	for err == nil {
		var m *apiv1.ListJobsResponse
		if m, err = in.Recv(); errors.Is(err, io.EOF) {
			return nil
		} else if err == nil {
			err = out.Send(m)
		}
	}
	return apiclient.Status(err, nil)
}
