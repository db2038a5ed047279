package sqlendpoint

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"syscall"

	"github.com/runink/runink/internal/errs"
)

// process is a worker. It serves one query, so no client's data outlives that query.
type process struct {
	stdin  io.Writer
	stdout *os.File
	kill   context.CancelFunc
	// exited is closed when the process has exited, and exitErr and stderr are set.
	exited  chan struct{}
	exitErr error
	stderr  bytes.Buffer
}

func (s *Server) startProcess() (_ *process, err error) {
	p := &process{exited: make(chan struct{})}
	// Unlike StdoutPipe, this pipe can still be read after Wait.
	var output *os.File
	if p.stdout, output, err = os.Pipe(); err != nil {
		return nil, err
	}
	defer output.Close()
	ctx, kill := context.WithCancel(context.Background())
	cmd := exec.CommandContext(ctx, s.WorkerPath)
	cmd.Args = s.WorkerArgs
	cmd.Env = []string{"GOTRACEBACK=none"}
	cmd.Stdout = output
	cmd.Stderr = &p.stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if p.stdin, err = cmd.StdinPipe(); err == nil {
		err = cmd.Start()
	}
	if p.kill = kill; err != nil {
		kill()
		return nil, errs.Wrap("start the query's process", errors.Join(err, p.stdout.Close()))
	}
	go func() { // stop waits for it.
		defer close(p.exited)
		p.exitErr = cmd.Wait()
	}()
	return p, nil
}

func (p *process) stop() {
	p.kill()
	<-p.exited
	p.stdout.Close()
}

// keepSpare has a process ready for the next query, because starting one takes longer than a small query. It replaces the spare
// only once a query has ended, so that the two do not compete for a CPU.
func (s *Server) keepSpare(ctx context.Context) {
	for ctx.Err() == nil {
		if p, err := s.startProcess(); err == nil { // A query that finds no spare reports the error.
			s.offer(ctx, p)
		}
		select {
		case <-s.queryEnded:
		case <-ctx.Done():
		}
	}
}

func (s *Server) offer(ctx context.Context, p *process) {
	for {
		select {
		case s.spare <- p:
			return
		case <-s.queryEnded: // Otherwise the next spare would start while this one runs.
			continue
		case <-p.exited:
		case <-ctx.Done():
		}
		p.stop()
		return
	}
}

func (s *Server) takeProcess() (*process, error) {
	select {
	case p := <-s.spare:
		return p, nil
	default: // Another query has taken the spare, or it has exited.
		return s.startProcess()
	}
}
