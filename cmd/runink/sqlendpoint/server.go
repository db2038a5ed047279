// Package sqlendpoint serves a cluster's managed tables through PostgreSQL's protocol, read-only.
//
// It holds no credentials. For each query it calls the API with the client's password, which decides what the client may
// read, and receives files that are already masked for that client. The query itself runs in a process of package worker.
// One that reads an external table, or more than the cache holds, becomes a run of that client.
//
// The protocol is described in the chapter "Frontend/Backend Protocol" of PostgreSQL's manual.
package sqlendpoint

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/sqlcmd/worker"
	"github.com/runink/runink/internal/accept"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
)

// Config configures a Server. All limits must be positive.
type Config struct {
	Address string
	// CertFile and KeyFile may be empty if Address is a loopback address. They are read for each connection.
	CertFile, KeyFile string

	MaxConnections, MaxQueries int
	MaxCursors                 int // for each herd, the idle cursors whose processes are alive
	QueryMemory, QueryDisk     int64
	QueryTimeout, IdleTimeout  time.Duration

	CacheDir  string
	CacheSize int64

	// WorkerPath and WorkerArgs, which start with the program's name, start a process that calls worker.Serve.
	WorkerPath string
	WorkerArgs []string
	// RunOnCluster submits a run with the credentials in ctx, and downloads its output. It cancels the run if ctx ends first.
	RunOnCluster func(ctx context.Context, run ClusterRun) error
	Log          *slog.Logger
}

// ClusterRun is a query that the endpoint cannot run itself. Its plan comes from the sandbox, so it must not make the endpoint
// read or execute any file.
type ClusterRun struct {
	worker.Run
	Herd     string
	MaxBytes int64 // of the output
	Output   io.Writer
}

// Server is a SQL endpoint.
type Server struct {
	Config
	api      v1.QueryServiceClient
	listener net.Listener
	tls      *tls.Config // nil without a certificate
	cache    *cache

	connections, running *places
	cursors              *bounded.Slots

	// keepSpare sends on spare, and receives from queryEnded.
	spare      chan *process
	queryEnded chan struct{}

	mu       sync.Mutex
	sessions map[uint32]*session
	lastID   uint32
}

// Listen opens the address and the cache. api must have no credentials of its own. The caller must then call Serve.
func Listen(ctx context.Context, cfg Config, api v1.QueryServiceClient) (*Server, error) {
	s := &Server{Config: cfg, api: api, sessions: map[uint32]*session{}}
	s.connections, s.running = newPlaces(cfg.MaxConnections), newPlaces(cfg.MaxQueries)
	s.cursors = bounded.NewSlots(0, cfg.MaxCursors)
	s.spare, s.queryEnded = make(chan *process), make(chan struct{}, 1)
	addr, err := net.ResolveTCPAddr("tcp", cfg.Address)
	switch {
	case err != nil:
		return nil, errs.WrapAs(errs.Invalid, "listen", err)
	case cfg.CertFile != "":
		if s.tls, err = pki.ReloadingServerConfig(cfg.CertFile, cfg.KeyFile, cfg.Log); err != nil {
			return nil, err
		}
	case !addr.IP.IsLoopback():
		return nil, errs.E(errs.Invalid, "listen", "%q is not a loopback address, so passwords would cross the network unencrypted", cfg.Address).WithHint("pass --cert and --key")
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr.String())
	if err != nil {
		return nil, errs.WrapAs(errs.Invalid, "", err)
	}
	s.listener = l
	if s.cache, err = openCache(cfg.CacheDir, cfg.CacheSize); err != nil {
		return nil, errors.Join(errs.WrapAs(errs.Invalid, "open the cache", err), l.Close())
	}
	return s, nil
}

// Addr returns the address on which the server listens.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Serve serves until ctx is done. It then ends all sessions, and removes the cache.
func (s *Server) Serve(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { s.expireCache(ctx) })
	wg.Go(func() { s.keepSpare(ctx) })
	wg.Go(func() {
		<-ctx.Done()
		s.listener.Close()
	})
	accept.Run(ctx, s.listener, startupTimeout, s.Log, func(startCtx context.Context, conn net.Conn) {
		if c := s.startSession(startCtx, conn); c != nil {
			wg.Go(func() { c.finish(ctx, c.run(ctx)) })
		}
	})
	wg.Wait()
	return errs.Wrap("remove the cache", s.cache.close())
}

func (s *Server) expireCache(ctx context.Context) {
	for retry.Sleep(ctx, time.Minute) == nil {
		if err := s.cache.trim(); err != nil {
			s.Log.Warn("cannot remove unused files from the cache", "err", err)
		}
	}
}

// admit gives a session the key with which its client can cancel queries.
func (s *Server) admit(session *session) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	release, ok := s.connections.tryTake(session.herd)
	if !ok {
		return failure(codeTooManyConnections, "close a connection, or raise --max-connections", "the endpoint already has %d connections", len(s.sessions))
	}
	session.releaseConnection = release
	for session.key.ProcessID == 0 || s.sessions[session.key.ProcessID] != nil {
		s.lastID++
		session.key.ProcessID = s.lastID % (1 << 31)
	}
	session.key.SecretKey = make([]byte, 4)
	rand.Read(session.key.SecretKey)
	s.sessions[session.key.ProcessID] = session
	return nil
}

func (s *Server) remove(session *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if session.releaseConnection != nil {
		session.releaseConnection()
		delete(s.sessions, session.key.ProcessID)
	}
}

func (s *Server) cancel(request *pgproto3.CancelRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	session := s.sessions[request.ProcessID]
	if session == nil || subtle.ConstantTimeCompare(session.key.SecretKey, request.SecretKey) != 1 {
		return
	}
	if q := session.active.Load(); q != nil {
		q.cancel(failure(codeCanceled, "", "canceling statement due to user request"))
	}
}
