package jobinit

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/wake"
)

// outputPollInterval is how often the output file is polled for an attached caller. Polling is needed because the
// script writes to the file directly.
const outputPollInterval = 100 * time.Millisecond

// console is a script's output file, and its terminal if it has one. Callers read from the file, so a slow caller
// does not block the job, and a caller that reconnects can resume at its offset.
type console struct {
	file     string
	terminal *os.File
	attached chan struct{} // signalled when a caller attaches

	mu      sync.Mutex
	written chan struct{} // closed and replaced whenever terminal output is written to the file
}

func (c *console) changed() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.written
}

func (c *console) notifyChanged() {
	c.mu.Lock()
	defer c.mu.Unlock()
	wake.All(&c.written)
}

// serveAttach streams the job's output starting at offset, and then sends the job's result.
func (s *Server) serveAttach(offset int64, c *lockedCaller) error {
	if s.console == nil {
		return errs.E(errs.Invalid, "", "job %d is an allocation, so its output goes to the command that created it", s.env.Job.Id).
			WithHint("start a shell in it: runink exec %d -- bash", s.env.Job.Id)
	}
	f, err := os.Open(s.console.file)
	if err != nil {
		return errs.E(errs.NotFound, "", "%w", err)
	}
	defer f.Close()
	if offset < 0 {
		size, err := f.Seek(0, io.SeekEnd)
		offset = max(0, size+offset)
		if err != nil {
			return err
		}
	}
	if err := c.Send(&v1.StepOutput{Message: &v1.StepOutput_Attached{Attached: &v1.Attached{Offset: offset, Terminal: s.console.terminal != nil}}}); err != nil {
		return err
	}
	wake.Up(s.console.attached)
	disconnected := make(chan error, 1)
	go func() { disconnected <- s.console.forwardInput(c) }()
	for ended := false; ; {
		changed := s.console.changed()
		if offset, err = sendFile(f, offset, c); err != nil {
			return err
		} else if ended {
			return c.Send(&v1.StepOutput{Message: &v1.StepOutput_JobEnd{JobEnd: s.end}})
		}
		select {
		case <-changed:
		case <-time.After(outputPollInterval):
		case <-s.ended:
			ended = true
		case err := <-disconnected:
			return err
		}
	}
}

// sendFile sends a file from offset to its current end, and returns the new offset.
func sendFile(f *os.File, offset int64, c *lockedCaller) (int64, error) {
	for {
		data := make([]byte, readSize)
		n, err := f.ReadAt(data, offset)
		if n > 0 {
			offset, err = offset+int64(n), c.Send(&v1.StepOutput{Message: &v1.StepOutput_Stdout{Stdout: &v1.TaskData{Data: data[:n]}}})
		}
		if errors.Is(err, io.EOF) {
			return offset, nil
		} else if err != nil {
			return offset, err
		}
	}
}

// forwardInput writes a caller's input to the terminal. Input is dropped if the program has closed the terminal.
func (c *console) forwardInput(caller *lockedCaller) error {
	inputsWritten := int64(0)
	return job.CopyStream(caller.Recv, func(m *v1.StepInput) error {
		switch {
		case c.terminal == nil:
		case m.GetResize() != nil:
			return resize(c.terminal, m.GetResize())
		case len(m.GetInput()) > 0:
			if _, err := c.terminal.Write(m.GetInput()); err == nil {
				inputsWritten++
				return caller.Send(&v1.StepOutput{Message: &v1.StepOutput_InputTaken{InputTaken: inputsWritten}})
			}
		}
		return nil
	})
}
