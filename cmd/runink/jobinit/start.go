package jobinit

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// script is a job's script that was started.
type script struct {
	job    *v1.Job
	pid    int
	stderr *os.File

	delivered uint64 // the last signal of the node
}

func start(l *v1.JobLaunch) (*script, error) {
	file := filepath.Join(filepath.Dir(job.StepDir), "slurm_script")
	if err := errors.Join(os.MkdirAll(job.StepDir, 0o700), os.WriteFile(file, l.Script.Text, 0o700)); err != nil {
		return nil, err
	}
	syscall.Umask(int(l.Script.Umask))
	if err := os.Chdir(l.Job.Spec.WorkDir); err != nil {
		return nil, errs.E(errs.Invalid, "", "%w", err).WithHint("submit from a folder that node %s has too, or use --chdir", l.Job.Node)
	}
	files, err := openFiles(l.Job)
	if err != nil {
		return nil, errs.E(errs.Invalid, "", "%w", err).WithHint("correct --output, --error or --input")
	}
	env, err := environment(l, time.Now())
	if err != nil {
		return nil, err
	}
	args := []string{file}
	for _, a := range l.Script.Args {
		args = append(args, string(a))
	}
	s := &script{job: l.Job, stderr: files[2]}
	// In a session of its own, the script's "kill 0" does not reach this process.
	p, err := os.StartProcess(file, args, &os.ProcAttr{Env: env, Files: files[:], Sys: &syscall.SysProcAttr{Setsid: true}})
	if err != nil {
		line, _, _ := bytes.Cut(l.Script.Text, []byte("\n"))
		err = errs.E(errs.Invalid, "", "the script, which begins with %.100q, cannot start: %w", line, errors.Unwrap(err)).
			WithHint("name an interpreter that node %s has", l.Job.Node)
		s.say(err.Error())
		return nil, err
	}
	s.pid = p.Pid
	return s, p.Release()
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

// say writes a line into the job's error file, or into the run's log if that fails.
func (s *script) say(text string) {
	if _, err := fmt.Fprintln(s.stderr, "runink: error:", text); err != nil {
		fmt.Fprintf(os.Stderr, "%s (%v)\n", text, err)
	}
}
