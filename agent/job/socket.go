package job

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

// Limits for each local user. Connections beyond userConnections are closed.
const (
	userConnections = 512
	userRequestSize = 1 << 20
)

const (
	socketWindow = 256 << 10
	callWorkers  = 32
)

// Serve serves local users' Slurm commands on a Unix socket until ctx is done. The kernel identifies the calling
// user, and the leader decides whether this node may act on that user's behalf.
func (rn *Runner) Serve(ctx context.Context, socket string) error {
	l, err := listenForUsers(socket, rn.cfg.OwnUser)
	if err != nil {
		return err
	}
	// A static window avoids gRPC's bandwidth-estimation pings on each call, and a worker pool avoids growing a new
	// stack for each call.
	s := grpc.NewServer(append(limitUserCalls(), grpc.MaxRecvMsgSize(userRequestSize), grpc.MaxConcurrentStreams(1), grpc.WaitForHandlers(true),
		grpc.StaticStreamWindowSize(socketWindow), grpc.StaticConnWindowSize(socketWindow), grpc.NumStreamWorkers(callWorkers))...)
	leader := apiv1.NewJobServiceClient(onBehalf{rn.node.API()})
	jobs := jobProxy{leader: leader, runner: rn, submitter: &submitter{leader: leader}, waits: make(chan struct{}, maxBlockingWaits)}
	if rn.cfg.Host {
		jobs.enroller = &enroller{leader: leader, reports: map[uint32]*enrolReport{}}
	}
	stopPlain, err := servePlain(ctx, newSavedSettings(socket, rn.deps.Dir, rn.deps.Log), socket, rn.cfg.OwnUser, jobs)
	if err != nil {
		return errors.Join(err, l.Close())
	}
	defer stopPlain()
	apiv1.RegisterJobServiceServer(s, jobs)
	apiv1.RegisterJobStreamServiceServer(s, jobStream{jobs: jobs})
	apiv1.RegisterStepServiceServer(s, stepProxy{ctx: ctx, leader: apiv1.NewStepServiceClient(onBehalf{rn.node.API()}), calls: make(chan struct{}, maxStepCalls)})
	var wg sync.WaitGroup
	defer wg.Wait()
	stepCtx, stop := context.WithCancel(ctx)
	defer stop()
	wg.Go(func() { rn.ServeStepCalls(stepCtx) })
	defer context.AfterFunc(ctx, s.Stop)()
	if err := s.Serve(l); ctx.Err() == nil {
		return errs.Wrap("serve "+socket, err)
	}
	return nil
}

// userAddr is the uid of a connection's peer.
type userAddr uint32

func (userAddr) Network() string  { return "unix" }
func (u userAddr) String() string { return fmt.Sprint("uid ", uint32(u)) }

// userListener sets each connection's remote address to the peer's uid, and limits the number of connections per
// user.
type userListener struct {
	*net.UnixListener
	ownUID    userAddr // the uid to use when root connects; see Config.OwnUser
	mu        sync.Mutex
	openConns map[userAddr]int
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
		user = cmp.Or(user, l.ownUID)
		conn := &userConn{Conn: c, user: user, release: sync.OnceFunc(func() { l.count(user, -1) })}
		if l.count(user, 1) <= userConnections {
			return conn, nil
		}
		conn.Close()
	}
}

func (l *userListener) count(user userAddr, d int) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.openConns[user] += d; l.openConns[user] == 0 {
		delete(l.openConns, user)
	}
	return l.openConns[user]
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
	user    userAddr
	release func()
}

func (c *userConn) RemoteAddr() net.Addr { return c.user }

func (c *userConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// callerUID returns the uid of the calling user. If the caller is unknown, it returns a uid that no user can have.
func callerUID(ctx context.Context) uint32 {
	if p, ok := peer.FromContext(ctx); ok {
		if user, ok := p.Addr.(userAddr); ok {
			return uint32(user)
		}
	}
	return math.MaxUint32
}

// jobProxy forwards users' calls to the leader. It omits Launch, which only the node itself may call.
type jobProxy struct {
	apiv1.UnimplementedJobServiceServer
	leader    apiv1.JobServiceClient
	submitter *submitter
	enroller  *enroller
	runner    *Runner
	waits     chan struct{} // semaphore for blocking Wait calls
}

func withStatus[T any](resp T, err error) (T, error) { return resp, apiclient.Status(err, nil) }

func (p jobProxy) Submit(ctx context.Context, req *apiv1.SubmitJobRequest) (*apiv1.SubmitJobResponse, error) {
	req.CallerUid = callerUID(ctx)
	resp, err := p.enroller.submit(ctx, req.CallerUid, func() (*apiv1.SubmitJobResponse, error) { return p.submitter.submit(ctx, req) })
	return withStatus(resp, err)
}

func (p jobProxy) CancelMany(ctx context.Context, req *apiv1.CancelManyJobsRequest) (*apiv1.CancelManyJobsResponse, error) {
	req.CallerUid = callerUID(ctx)
	return withStatus(p.leader.CancelMany(ctx, req))
}

func (p jobProxy) Change(ctx context.Context, req *apiv1.ChangeJobRequest) (*apiv1.ChangeJobResponse, error) {
	req.CallerUid = callerUID(ctx)
	return withStatus(p.leader.Change(ctx, req))
}

func (p jobProxy) ListPartitions(ctx context.Context, req *apiv1.ListPartitionsRequest) (*apiv1.ListPartitionsResponse, error) {
	req.CallerUid = callerUID(ctx)
	return withStatus(p.leader.ListPartitions(ctx, req))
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
