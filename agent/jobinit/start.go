package jobinit

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// scriptFile is the copy of the script that the job runs.
const scriptFile = "/tmp/.runink/slurm_script"

// script is the script or program of a job, ready to start.
type script struct {
	program
	console *console
	stdout  *os.File
	stderr  *os.File
}

// prepare opens the files of the job's script.
func prepare(e environment) (*script, error) {
	j := e.Job
	syscall.Umask(int(e.Script.Umask))
	files, err := openFiles(j)
	if err != nil {
		return nil, errs.E(errs.Invalid, "", "%w", err).WithHint("correct --output, --error or --input")
	}
	login, err := e.loginVariables()
	if err != nil {
		if _, err := fmt.Fprintln(files[2], "runink: notice: the job starts without the variables of a login:", err); err != nil {
			return nil, err
		}
	}
	vars := e.entering(login, e.Script.Env)
	s := &script{
		program: program{path: scriptFile, args: texts(e.Script.Args), env: vars.list(), files: files[:], umask: e.Script.Umask, cpus: e.Cpus},
		console: &console{file: files[1].Name(), attached: make(chan struct{}, 1), written: make(chan struct{})},
		stdout:  files[1], stderr: files[2],
	}
	if s.terminal = e.Script.Terminal; s.terminal {
		master, slave, err := openTerminal(&v1.TerminalSize{Rows: 24, Columns: 80})
		if err != nil {
			return nil, err
		}
		s.console.terminal, s.files = master, []*os.File{slave, slave, slave}
	}
	if e.Script.Kind == job.KindProgram {
		s.path = lookPath(s.args[0], vars["PATH"], j.Spec.WorkDir)
		return s, nil
	}
	s.args = append([]string{scriptFile}, s.args...)
	return s, errors.Join(os.MkdirAll(filepath.Dir(scriptFile), 0o700), os.WriteFile(scriptFile, e.Script.Text, 0o700))
}

// start starts the script. In a session of its own, its "kill 0" does not reach this process.
func (s *script) start(children *Children, l *v1.JobLaunch) (*child, error) {
	c, err := children.start(s.program)
	switch line, _, _ := bytes.Cut(l.Script.Text, []byte("\n")); {
	case err != nil && l.Script.Kind == job.KindProgram:
		return nil, errs.E(errs.Invalid, "", "%s cannot start: %w", s.args[0], err).WithHint("name a program that the job sees on node %s", l.Job.Node)
	case err != nil:
		return nil, errs.E(errs.Invalid, "", "the script, which begins with %.100q, cannot start: %w", line, err).
			WithHint("name an interpreter that node %s has", l.Job.Node)
	}
	return c, nil
}

// record copies the output of the script's terminal, if it has one, into the output file until the script has ended.
func (s *script) record(c *child) error {
	if !s.terminal {
		return nil
	}
	var writeErr error
	err := copyOutput(s.console.terminal, c.ended, func(data []byte) {
		if _, err := s.stdout.Write(data); err != nil {
			writeErr = err
		}
		s.console.announce()
	})
	return errors.Join(err, writeErr)
}

// openFiles opens standard input, output and error. It makes missing folders, where Slurm would fail without a word.
func openFiles(j *v1.Job) (files [3]*os.File, err error) {
	stdin, stdout, stderr := job.Files(j)
	if files[0], err = os.Open(stdin); err != nil {
		return files, err
	}
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	if !j.Spec.Append {
		flags |= os.O_TRUNC
	}
	create := func(name string) (*os.File, error) {
		if err := os.MkdirAll(filepath.Dir(name), 0o777); err != nil {
			return nil, err
		}
		return os.OpenFile(name, flags, 0o666)
	}
	files[1], err = create(stdout)
	if files[2] = files[1]; err == nil && stderr != stdout {
		files[2], err = create(stderr)
	}
	return files, err
}
