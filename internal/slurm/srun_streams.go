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

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// chunkSize is the most of an unfinished line that is held back.
const chunkSize = 64 << 10

// streams connects the tasks of a step to their input and output. srun writes all output, and the nodes open input files.
type streams struct {
	*step
	stdouts, stderrs []io.Writer // by rank
	inputs           []string    // by rank; empty: srun's own input
	failures         map[int32]error
	files            map[string]*os.File
	values           map[byte]string // of the patterns of file names
}

// openStreams opens the outputs of all tasks, so that a wrong name starts none.
func (s *step) openStreams() (*streams, error) {
	of := cmdline.Environment{}
	of.Add(s.grant.Variables)
	x := &streams{step: s, failures: map[int32]error{}, files: map[string]*os.File{}, values: map[byte]string{
		'j': decimal(s.job), 'J': s.fullID(), 'A': cmp.Or(of["SLURM_ARRAY_JOB_ID"], decimal(s.job)), 'a': of["SLURM_ARRAY_TASK_ID"],
		'x': of["SLURM_JOB_NAME"], 'u': of["SLURM_JOB_USER"], 's': decimal(s.grant.Number),
	}}
	input := s.o.Text("input")
	if s.o.Has("pty") {
		input = "0"
	}
	for rank := range s.grant.Tasks {
		stdout, outErr := x.create(s.o.Text("output"), rank, s.rawStdout)
		stderr, err := x.create(cmp.Or(s.o.Text("error"), s.o.Text("output")), rank, s.rawStderr)
		if err := cmp.Or(outErr, err); err != nil {
			return x, err
		}
		x.stdouts, x.stderrs = append(x.stdouts, x.byLine(stdout, rank)), append(x.stderrs, x.byLine(stderr, rank))
		x.inputs = append(x.inputs, x.fileName(input, rank))
	}
	return x, nil
}

// write keeps the first failure for the end of the task.
func (x *streams) write(to []io.Writer, d *v1.TaskData) {
	if _, err := to[d.Rank].Write(d.Data); err != nil && x.failures[d.Rank] == nil {
		x.failures[d.Rank] = err
	}
}

// flush writes the unfinished lines of a task that has ended.
func (x *streams) flush(rank int32) error {
	return cmp.Or(x.failures[rank], flushLines(x.stdouts[rank]), flushLines(x.stderrs[rank]))
}

func (x *streams) close() (err error) {
	for _, f := range x.files {
		err = errors.Join(err, f.Close())
	}
	return err
}

// fileName resolves all, none, a rank or a pattern for one task. "" means srun's own stream.
func (x *streams) fileName(pattern string, rank int) string {
	switch {
	case pattern == "" || strings.EqualFold(pattern, "all") || pattern == decimal(rank):
		return ""
	case strings.EqualFold(pattern, "none") || strings.Trim(pattern, cmdline.Digits) == "":
		return os.DevNull
	}
	t := x.grant.Tasks[rank]
	x.values['N'], x.values['n'], x.values['t'] = t.Node, decimal(t.Share), decimal(rank)
	return cmdline.Absolute(x.spec.WorkDir, job.Expand(pattern, x.values))
}

func (x *streams) create(pattern string, rank int, own io.Writer) (io.Writer, error) {
	name := x.fileName(pattern, rank)
	if name == "" {
		return own, nil
	}
	if x.files[name] == nil {
		flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
		if !x.spec.Append {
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

// byLine keeps the lines of several tasks apart, and labels them if asked to.
func (x *streams) byLine(w io.Writer, rank int) io.Writer {
	switch {
	case x.o.Has("label"):
		return &lineWriter{to: w, label: fmt.Sprintf("%*d: ", len(decimal(len(x.grant.Tasks)-1)), rank)}
	case len(x.grant.Tasks) == 1 || x.o.Has("pty") || x.o.Has("unbuffered"):
		return w
	}
	return &lineWriter{to: w}
}

type lineWriter struct {
	to    io.Writer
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
	_, err := w.to.Write(out)
	return err
}

func flushLines(w io.Writer) error {
	if lines, ok := w.(*lineWriter); ok {
		return lines.emit(len(lines.held))
	}
	return nil
}
