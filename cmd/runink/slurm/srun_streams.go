package slurm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/runink/runink/internal/job"
)

// chunkSize is the most that is read at once, and the most of an unfinished line that is held back.
const chunkSize = 64 << 10

// streams connects the tasks of a step to their input and output.
type streams struct {
	*step
	stdouts, stderrs []io.Writer // by rank
	files            map[string]*os.File
	inputs           []*os.File
	shared           *chunk // the start of srun's input, until the last task has it
	writing          sync.Mutex
}

// openStreams opens the outputs of all tasks, so that a wrong name starts none.
func (s *step) openStreams() (*streams, error) {
	x := &streams{step: s, files: map[string]*os.File{}, shared: &chunk{}}
	for rank := range s.tasks {
		stdout, outErr := x.create(s.o.text("output"), rank, s.rawStdout)
		stderr, err := x.create(cmp.Or(s.o.text("error"), s.o.text("output")), rank, s.stderr)
		if err := cmp.Or(outErr, err); err != nil {
			return x, err
		}
		x.stdouts, x.stderrs = append(x.stdouts, stdout), append(x.stderrs, stderr)
	}
	return x, nil
}

func (x *streams) close() (err error) {
	for _, f := range x.files {
		err = errors.Join(err, f.Close())
	}
	for _, f := range x.inputs {
		err = errors.Join(err, f.Close())
	}
	return err
}

// fileName resolves all, none, a rank or a pattern for one task. "" means srun's own stream.
func (x *streams) fileName(pattern string, rank int) string {
	switch {
	case pattern == "" || strings.EqualFold(pattern, "all") || pattern == decimal(rank):
		return ""
	case strings.EqualFold(pattern, "none") || strings.Trim(pattern, digits) == "":
		return os.DevNull
	}
	id := x.getenv("SLURM_JOB_ID")
	return absolute(x.o.text("chdir"), job.Expand(pattern, map[byte]string{
		'j': id, 'J': x.fullID(), 'A': cmp.Or(x.getenv("SLURM_ARRAY_JOB_ID"), id), 'a': x.getenv("SLURM_ARRAY_TASK_ID"),
		'x': x.vars["SLURM_JOB_NAME"], 'u': x.getenv("SLURM_JOB_USER"), 'N': x.getenv("SLURMD_NODENAME"),
		'n': "0", 't': decimal(rank), 's': decimal(x.id),
	}))
}

func (x *streams) create(pattern string, rank int, own io.Writer) (io.Writer, error) {
	name := x.fileName(pattern, rank)
	if name == "" {
		return own, nil
	}
	if x.files[name] == nil {
		flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
		if !x.appendOutput {
			flags |= os.O_TRUNC
		}
		if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
			return nil, err
		}
		f, err := os.OpenFile(name, flags, 0o666)
		if err != nil {
			return nil, err
		}
		x.files[name] = f
	}
	return x.files[name], nil
}

func (x *streams) attach(t *task) error {
	t.cmd.Stdout, t.cmd.Stderr = x.byLine(x.stdouts[t.rank], t.rank), x.byLine(x.stderrs[t.rank], t.rank)
	start := x.shared
	if t.rank == x.tasks-1 {
		x.shared = nil
	}
	switch name := x.fileName(x.o.text("input"), t.rank); {
	case name != "":
		f, err := os.Open(name)
		if err != nil {
			return err
		}
		t.cmd.Stdin, x.inputs = f, append(x.inputs, f)
	case x.tasks == 1:
		t.cmd.Stdin = x.stdin
	default:
		pipe, err := t.cmd.StdinPipe()
		if err != nil {
			return err
		}
		go x.feed(pipe, start) // nothing waits for it, because srun's input may never end
	}
	return nil
}

// chunk is a piece of srun's input. The fastest task reads it, and it is garbage when the slowest has got it. So a task
// that never reads does not block the others.
type chunk struct {
	read sync.Once
	data []byte
	next *chunk // nil at the end
}

func (x *streams) feed(pipe io.WriteCloser, c *chunk) {
	defer pipe.Close()
	for buffer := make([]byte, chunkSize); c != nil; c = c.next {
		c.read.Do(func() {
			n, err := x.stdin.Read(buffer)
			if c.data = bytes.Clone(buffer[:n]); err == nil {
				c.next = &chunk{}
			} else if !errors.Is(err, io.EOF) {
				x.report(err)
			}
		})
		if _, err := pipe.Write(c.data); err != nil {
			return // the task has closed its input
		}
	}
}

// byLine keeps the lines of several tasks apart, and labels them if asked to.
func (x *streams) byLine(w io.Writer, rank int) io.Writer {
	switch {
	case x.o.has("label"):
		return &lineWriter{to: w, mu: &x.writing, label: fmt.Sprintf("%*d: ", len(decimal(x.tasks-1)), rank)}
	case x.tasks == 1 || x.o.has("unbuffered"):
		return w
	}
	return &lineWriter{to: w, mu: &x.writing}
}

type lineWriter struct {
	to    io.Writer
	mu    *sync.Mutex
	label string
	held  []byte
}

func (w *lineWriter) Write(p []byte) (int, error) {
	w.held = append(w.held, p...)
	end := bytes.LastIndexByte(w.held, '\n') + 1
	if len(w.held)-end > chunkSize {
		end = len(w.held)
	}
	return len(p), w.emit(end)
}

// emit writes the first n bytes that are held. A labelled line is always finished.
func (w *lineWriter) emit(n int) error {
	if n == 0 {
		return nil
	}
	var out []byte
	for line := range bytes.Lines(w.held[:n]) {
		out = append(append(out, w.label...), line...)
	}
	if w.label != "" && out[len(out)-1] != '\n' {
		out = append(out, '\n')
	}
	w.held = append(w.held[:0], w.held[n:]...)
	w.mu.Lock()
	defer w.mu.Unlock()
	_, err := w.to.Write(out)
	return err
}

func flushLines(w io.Writer) error {
	if lines, ok := w.(*lineWriter); ok {
		return lines.emit(len(lines.held))
	}
	return nil
}
