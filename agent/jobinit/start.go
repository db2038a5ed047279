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
	"github.com/runink/runink/internal/slurm/job"
)

// scriptFile is the copy of the script that the job runs.
const scriptFile = "/tmp/.runink/slurm_script"

// script is a job's script or program, ready to start.
type script struct {
	processSpec
	console *console
	stdout  *os.File
	stderr  *os.File
	epilogs <-chan error // see taskHooks.start
}

// prepareScript opens the script's files and builds its environment.
func prepareScript(e environment) (*script, error) {
	j := e.Job
	syscall.Umask(int(e.Script.Umask))
	files, err := openFiles(j)
	if err != nil {
		return nil, errs.E(errs.Invalid, "", "%w", err).WithHint("check --output, --error and --input")
	}
	login, err := e.loginVariables()
	if err != nil {
		if _, err := fmt.Fprintln(files[2], "runink: notice: starting the job without the login environment:", err); err != nil {
			return nil, err
		}
	}
	vars := e.entryVars(login, e.Script.Env)
	s := &script{
		path: scriptFile, args: toStrings(e.Script.Args), env: vars.list(), files: files[:], umask: e.Script.Umask, cpus: e.Cpus, nodeLimits: e.Policy.GetNodeLimits(),
		console: &console{file: files[1].Name(), attached: make(chan struct{}, 1), written: make(chan struct{})},
		stdout:  files[1], stderr: files[2],
	}
	s.terminal = e.Script.Terminal
	if s.terminal {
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

// start starts the script. The script gets its own session, so that "kill 0" in it does not reach this process.
func (s *script) start(children *Children, l *v1.JobLaunch, hooks taskHooks) (c *child, err error) {
	c, s.epilogs, err = hooks.start(children, s.processSpec)
	switch line, _, _ := bytes.Cut(l.Script.Text, []byte("\n")); {
	case err != nil && l.Script.Kind == job.KindProgram:
		return nil, errs.E(errs.Invalid, "", "%s cannot start: %w", s.args[0], err).WithHint("specify a program that is visible to the job on node %s", l.Job.Node)
	case err != nil:
		return nil, errs.E(errs.Invalid, "", "the script with first line %.100q cannot start: %w", line, err).
			WithHint("specify an interpreter that exists on node %s", l.Job.Node)
	}
	return c, nil
}

// copyTerminal copies the output of the script's terminal, if it has one, to the output file until the script exits.
func (s *script) copyTerminal(c *child) error {
	if !s.terminal {
		return nil
	}
	var writeErr error
	err := copyOutput(s.console.terminal, c.ended, func(data []byte) {
		if _, err := s.stdout.Write(data); err != nil {
			writeErr = err
		}
		s.console.notifyChanged()
	})
	return errors.Join(err, writeErr)
}

// openFiles opens stdin, stdout and stderr. It creates missing directories, whereas Slurm would fail silently.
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
	files[2] = files[1]
	if err == nil && stderr != stdout {
		files[2], err = create(stderr)
	}
	return files, err
}
