package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/runink/runink/internal/checkpoint"
)

// localStream is `runink run --local` of a pipeline that never ends. Its folder has the pipeline, and its checkpoints in "state".
type localStream struct {
	*process
	ended chan struct{}
	err   error
	peak  int64 // bytes resident at most
}

const streamFile = "stream.dsl"

// newSite makes an empty folder with a pipeline, in which "data" leads to another folder unless that is "".
func newSite(dir, pipeline, data string) error {
	err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, streamFile), []byte(pipeline), 0o644))
	if err != nil || data == "" {
		return err
	}
	return os.Symlink(data, filepath.Join(dir, "data"))
}

func (b *bench) localRun(flags ...string) []string {
	return append([]string{filepath.Join(b.root, "bin", "runink"), "run", "--local", streamFile}, flags...)
}

// startStream starts the pipeline of a site. The caller ends it by stop or kill.
func (b *bench) startStream(ctx context.Context, dir string, stdout io.Writer, env ...string) (*localStream, error) {
	s := &localStream{process: newProcess(ctx, dir, env, b.localRun("--state", "state", "--drain")...), ended: make(chan struct{})}
	s.cmd.Stdout = stdout
	if err := s.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		s.err = s.cmd.Wait()
		close(s.ended)
	}()
	return s, nil
}

var errStreamEnded = errors.New("the run has ended")

// until asks again and again until something holds.
func (s *localStream) until(holds func() (bool, error)) error {
	for {
		// The kernel's figure for a process that has ended would include the memory of this one.
		if status, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(s.cmd.Process.Pid), "status")); err == nil {
			s.peak = max(s.peak, peakOf(status))
		}
		if ok, err := holds(); ok || err != nil {
			return err
		}
		select {
		case <-s.ended:
			_, err := s.spent(0, s.err)
			return errors.Join(errStreamEnded, err)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// committed returns the first checkpoint that it sees of which something holds.
func (s *localStream) committed(holds func(*checkpoint.Stream) bool) (c checkpoint.Stream, err error) {
	err = s.until(func() (bool, error) {
		text, err := os.ReadFile(filepath.Join(s.cmd.Dir, "state", "checkpoint.json"))
		if errors.Is(err, os.ErrNotExist) {
			return false, nil
		}
		c = checkpoint.Stream{}
		err = errors.Join(err, json.Unmarshal(text, &c))
		return err == nil && holds(&c), err
	})
	return c, err
}

// stop closes all windows and returns what the run has cost.
func (s *localStream) stop() (spent, error) {
	if err := s.cmd.Process.Signal(os.Interrupt); err != nil {
		return spent{}, err
	}
	if err := s.until(func() (bool, error) { return false, nil }); s.err != nil {
		return spent{}, err
	}
	cost, err := s.spent(0, nil)
	cost.memory = s.peak
	return cost, err
}

// kill ends the run if it has not ended.
func (s *localStream) kill() {
	_ = s.cmd.Process.Kill() // It fails only for one that has.
	<-s.ended
}
