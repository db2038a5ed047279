package jobinit

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/cores"
	"github.com/runink/runink/internal/job/pmix"
)

// pmiFD is the descriptor on which an MPI task reaches srun.
const pmiFD = 3

// part is the tasks of one step on this node.
type part struct {
	children *Children
	caller   *sender
	tasks    map[int32]*task // by rank; not changed after the start
	input    *feed
	pmix     *pmix.Local // nil: the tasks get none
	running  sync.WaitGroup
	gone     atomic.Bool // the caller does not listen any more
}

type task struct {
	*child
	rank     int32
	outputs  []*os.File // stdout, and stderr unless it has a terminal
	stdin    *os.File   // nil if it reads a file
	terminal *os.File
	pmi      *os.File
	ours     []*os.File // to close at its end
}

// startPart starts the tasks. One that cannot start ends with the error number as its exit code, as in Slurm.
func (s *Server) startPart(g *v1.StepGrant, l *v1.StepLaunch, c *sender) *part {
	p := &part{children: s.children, caller: c, tasks: map[int32]*task{}}
	p.input = newFeed(func(n int64) { p.send(&v1.StepOutput{Message: &v1.StepOutput_InputTaken{InputTaken: n}}) })
	common, binder, local := s.env.ofStep(g, l), s.env.binder(g, l), 0
	pmixErr := p.servePMIx(g, l, s.env.Job.Shares[s.env.Share].Node)
	for rank, at := range g.Tasks {
		if at.Share != s.env.Share {
			continue
		}
		cpus, gpus, err := binder.bind(at, local)
		t, vars := &task{rank: int32(rank)}, s.env.ofTask(common, gpus, rank, local, l.Pmi)
		if l.NoGpus {
			vars.hideGPUs()
		}
		if local++; p.pmix != nil {
			maps.Copy(vars, p.pmix.Variables(rank))
		}
		if binder.cpu.Verbose || binder.gpu.Verbose {
			line := fmt.Appendf(nil, "%s: task %d has CPUs %s and GPUs %s\n", at.Node, rank, cmp.Or(cores.List(cpus), "all"), cmp.Or(cores.List(gpus), "none"))
			p.send(&v1.StepOutput{Message: &v1.StepOutput_Stderr{Stderr: &v1.TaskData{Rank: t.rank, Data: line}}})
		}
		run := program{args: texts(l.Args), env: vars.list(), dir: cmp.Or(l.Dir, s.env.Job.Spec.WorkDir), task: true, umask: l.Umask, stack: l.Stack, cpus: cpus}
		if l.Inherit {
			run.umask = s.env.Script.Umask
		}
		if err = cmp.Or(err, pmixErr); err == nil {
			err = t.start(s.children, run, vars["PATH"], l)
		}
		if err != nil {
			number, _ := errors.AsType[syscall.Errno](err)
			p.running.Go(func() { p.ended(t, &v1.TaskEnd{Code: int32(cmp.Or(number, syscall.EIO)), Error: err.Error()}) })
			continue
		}
		p.tasks[t.rank] = t
		if t.stdin != nil {
			go p.input.copyTo(t.stdin, p.input.last, t.ended, t.terminal == nil)
		}
		p.running.Go(func() { p.follow(t) })
	}
	return p
}

func (p *part) servePMIx(g *v1.StepGrant, l *v1.StepLaunch, node string) (err error) {
	if l.Pmix == "" {
		return nil
	}
	p.pmix, err = pmix.Listen(pmix.Step{Name: l.Pmix, Nodes: job.NodesOf(g), Here: node}, func(rank int32, message []byte) {
		p.send(&v1.StepOutput{Message: &v1.StepOutput_Pmix{Pmix: &v1.TaskData{Rank: rank, Data: message}}})
	}, p.notice)
	return err
}

func (p *part) notice(err error) {
	p.send(&v1.StepOutput{Message: &v1.StepOutput_Notice{Notice: err.Error()}})
}

func texts(all [][]byte) (out []string) {
	for _, b := range all {
		out = append(out, string(b))
	}
	return out
}

func (t *task) start(children *Children, run program, searchPath string, l *v1.StepLaunch) (err error) {
	if _, err := os.Stat(run.dir); err != nil { // exec would blame the program
		return fmt.Errorf("the job does not see the working folder: %w", err)
	}
	err = t.connect(&run, l)
	if err == nil {
		run.path = lookPath(run.args[0], searchPath, run.dir)
		if t.child, err = children.start(run); err != nil {
			err = fmt.Errorf("execute %s: %w", run.args[0], err)
		}
	}
	return errors.Join(err, closeAll(run.files))
}

// connect makes the descriptors of a task. The caller closes run.files.
func (t *task) connect(run *program, l *v1.StepLaunch) error {
	add := func(ours, theirs *os.File) *os.File {
		t.ours, run.files = append(t.ours, ours), append(run.files, theirs)
		return ours
	}
	if run.terminal = l.Terminal != nil && t.rank == 0; run.terminal {
		master, slave, err := openTerminal(l.Terminal)
		if err != nil {
			return err
		}
		t.terminal, t.stdin, t.outputs = add(master, slave), master, []*os.File{master}
		run.files = append(run.files, slave, slave)
	} else {
		if len(l.Inputs) > 0 && l.Inputs[t.rank] != "" {
			f, err := os.Open(l.Inputs[t.rank])
			if err != nil {
				return err
			}
			run.files = append(run.files, f)
		} else if r, w, err := os.Pipe(); err != nil {
			return err
		} else {
			t.stdin = add(w, r)
		}
		for range 2 {
			r, w, err := os.Pipe()
			if err != nil {
				return err
			}
			t.outputs = append(t.outputs, add(r, w))
		}
	}
	if l.Pmi {
		pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
		if err != nil {
			return os.NewSyscallError("socketpair", err)
		}
		err = syscall.SetNonblock(pair[0], true)
		t.pmi = add(os.NewFile(uintptr(pair[0]), "pmi"), os.NewFile(uintptr(pair[1]), "pmi"))
		return err
	}
	return nil
}

func closeAll(files []*os.File) (all error) {
	for _, f := range files {
		if err := f.Close(); !errors.Is(err, os.ErrClosed) {
			all = errors.Join(all, err)
		}
	}
	return all
}

// lookPath finds a program on a PATH, and else in the working folder, as Slurm does.
func lookPath(name, searchPath, dir string) string {
	if strings.Contains(name, "/") {
		return name
	}
	for _, folder := range filepath.SplitList(cmp.Or(searchPath, commandDir+":"+defaultPath)) {
		if !filepath.IsAbs(folder) {
			folder = filepath.Join(dir, folder)
		}
		file := filepath.Join(folder, name)
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return file
		}
	}
	return name
}

// follow sends all output of a task, and then its end.
func (p *part) follow(t *task) {
	var wg sync.WaitGroup
	failures := make([]error, len(t.outputs)+1)
	for i, f := range t.outputs {
		wg.Go(func() {
			failures[i] = copyOutput(f, t.ended, func(data []byte) {
				piece := &v1.TaskData{Rank: t.rank, Data: bytes.Clone(data)}
				if i == 0 {
					p.send(&v1.StepOutput{Message: &v1.StepOutput_Stdout{Stdout: piece}})
				} else {
					p.send(&v1.StepOutput{Message: &v1.StepOutput_Stderr{Stderr: piece}})
				}
			})
		})
	}
	if t.pmi != nil {
		wg.Go(func() { failures[len(t.outputs)] = p.passPMI(t) })
	}
	wg.Wait()
	<-t.ended
	end := &v1.TaskEnd{Code: t.end.Code, Signal: t.end.Signal, Usage: t.usage}
	if err := errors.Join(failures...); err != nil {
		end.Code, end.Error = max(1, end.Code), err.Error()
	}
	p.ended(t, end)
}

func (p *part) passPMI(t *task) error {
	var held []byte
	return copyOutput(t.pmi, t.ended, func(data []byte) {
		for held = append(held, data...); len(held) > 0; {
			line, rest, whole := bytes.Cut(held, []byte("\n"))
			if !whole && len(held) < bufio.MaxScanTokenSize {
				return
			}
			held = rest
			p.send(&v1.StepOutput{Message: &v1.StepOutput_Pmi{Pmi: &v1.TaskData{Rank: t.rank, Data: bytes.Clone(line)}}})
		}
	})
}

func (p *part) ended(t *task, end *v1.TaskEnd) {
	if err := closeAll(t.ours); err != nil && end.Error == "" {
		end.Code, end.Error = max(1, end.Code), err.Error()
	}
	end.Rank = t.rank
	p.send(&v1.StepOutput{Message: &v1.StepOutput_TaskEnd{TaskEnd: end}})
}

// send drops the messages for a caller that is gone. passInput kills the tasks then.
func (p *part) send(m *v1.StepOutput) {
	if !p.gone.Load() && p.caller.Send(m) != nil {
		p.gone.Store(true)
	}
}

func (p *part) wait() {
	if p.running.Wait(); p.pmix != nil {
		if err := p.pmix.Close(); err != nil {
			p.notice(err)
		}
	}
}

// receive takes a message of srun. It never waits for a task, so signals pass also when tasks do not read their input.
func (p *part) receive(m *v1.StepInput) error {
	var err error
	switch m := m.Message.(type) {
	case *v1.StepInput_Input:
		p.input.add(m.Input)
	case *v1.StepInput_Signal:
		var all []*child
		for _, t := range p.tasks {
			all = append(all, t.child)
		}
		err = p.children.signalTasks(all, syscall.Signal(m.Signal))
	case *v1.StepInput_Resize:
		if t := p.tasks[0]; t != nil && t.terminal != nil {
			err = resize(t.terminal, m.Resize)
		}
	case *v1.StepInput_Pmix:
		if p.pmix != nil {
			p.pmix.Answer(m.Pmix.Rank, m.Pmix.Data)
		}
	case *v1.StepInput_Pmi:
		// An answer is short, and a task asks one question at a time, so the socket has room.
		if t := p.tasks[m.Pmi.Rank]; t != nil && t.pmi != nil {
			_, err = t.pmi.Write(m.Pmi.Data)
		}
	}
	if err != nil && !errors.Is(err, os.ErrClosed) && !errors.Is(err, syscall.EPIPE) {
		go p.notice(err)
	}
	return nil
}
