package jobinit

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// lookAgain is how often the output file is read for a caller. The script writes to it directly.
const lookAgain = 100 * time.Millisecond

// console is the output file of a script, and its terminal if it has one. Callers read the file, so a slow one does not
// hold the job up, and one that lost its connection continues at its offset.
type console struct {
	file     string
	terminal *os.File
	attached chan struct{} // hears of callers

	mu      sync.Mutex
	written chan struct{} // closed and replaced when the terminal has written to the file
}

func (c *console) news() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.written
}

func (c *console) announce() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.written)
	c.written = make(chan struct{})
}

// serveAttach sends the job's output from an offset on, and then its end.
func (s *Server) serveAttach(offset int64, c *sender) error {
	if s.console == nil {
		return errs.E(errs.Invalid, "", "job %d is an allocation, whose output goes to the command that made it", s.env.Job.Id).
			WithHint("start a shell in it: runink exec %d -- bash", s.env.Job.Id)
	}
	f, err := os.Open(s.console.file)
	if err != nil {
		return errs.E(errs.NotFound, "", "%w", err)
	}
	defer f.Close()
	if offset < 0 {
		size, err := f.Seek(0, io.SeekEnd)
		if offset = max(0, size+offset); err != nil {
			return err
		}
	}
	if err := c.Send(&v1.StepOutput{Message: &v1.StepOutput_Attached{Attached: &v1.Attached{Offset: offset, Terminal: s.console.terminal != nil}}}); err != nil {
		return err
	}
	select {
	case s.console.attached <- struct{}{}:
	default:
	}
	gone := make(chan error, 1)
	go func() { gone <- s.console.passKeys(c) }()
	for over := false; ; {
		news := s.console.news()
		if offset, err = sendFile(f, offset, c); err != nil {
			return err
		} else if over {
			return c.Send(&v1.StepOutput{Message: &v1.StepOutput_JobEnd{JobEnd: s.end}})
		}
		select {
		case <-news:
		case <-time.After(lookAgain):
		case <-s.over:
			over = true
		case err := <-gone:
			return err
		}
	}
}

// sendFile sends a file from an offset to its present end, and returns that.
func sendFile(f *os.File, offset int64, c *sender) (int64, error) {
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

// passKeys gives a caller's input to the terminal. Input for a terminal that its program has closed is dropped.
func (c *console) passKeys(caller *sender) error {
	taken := int64(0)
	return job.Pass(caller.Recv, func(m *v1.StepInput) error {
		switch {
		case c.terminal == nil:
		case m.GetResize() != nil:
			return resize(c.terminal, m.GetResize())
		case len(m.GetInput()) > 0:
			if _, err := c.terminal.Write(m.GetInput()); err == nil {
				taken++
				return caller.Send(&v1.StepOutput{Message: &v1.StepOutput_InputTaken{InputTaken: taken}})
			}
		}
		return nil
	})
}
