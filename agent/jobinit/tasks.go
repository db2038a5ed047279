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
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/cores"
	"github.com/runink/runink/internal/slurm/job/pmix"
	"github.com/runink/runink/internal/slurm/multiprog"
)

// pmiFD is the descriptor that an MPI task uses to talk to srun.
const pmiFD = 3

// taskGroup holds one step's tasks on this node.
type taskGroup struct {
	children   *Children
	caller     *lockedCaller
	tasks      map[int32]*task // by rank; read-only after startup
	input      *inputFanout
	pmix       *pmix.Local // nil if the step does not use PMIx
	running    sync.WaitGroup
	callerGone atomic.Bool // the caller has disconnected
	ssh        bool        // the task is an SSH server

	memoryLimit int64 // bytes; 0 if only the job's limit applies
	outOfMemory atomic.Bool
}

type task struct {
	*child
	rank        int32
	epilogs     <-chan error // see taskHooks.start
	outputs     []*os.File   // stdout, and stderr unless the task has a terminal
	stdin       *os.File     // nil if the task reads from a file
	terminal    *os.File
	pmi         *os.File
	parentFiles []*os.File // this process's ends of the descriptors, closed when the task exits
}

// startTasks starts the step's tasks on this node. As in Slurm, a task that fails to start gets the errno as its
// exit code.
func (s *Server) startTasks(g *v1.StepGrant, l *v1.StepLaunch, c *lockedCaller) *taskGroup {
	p := &taskGroup{children: s.children, caller: c, tasks: map[int32]*task{}, ssh: startsSSHServer(l), memoryLimit: g.Memory[s.env.Share]}
	p.input = newInputFanout(func(n int64) { p.send(&v1.StepOutput{Message: &v1.StepOutput_InputTaken{InputTaken: n}}) })
	g = s.env.withLocalGPUs(g)
	stepVars, binder, localRank := s.env.stepVars(g, l), s.env.binder(g, l), 0
	pmixErr := p.servePMIx(g, l, s.env.Job.Shares[s.env.Share].Node)
	argsOf, programErr := programsOf(l, len(g.Tasks))
	var hooks taskHooks
	if !l.Inherit { // `runink exec` and SSH get no hooks, because a prolog's output would corrupt their streams.
		hooks = s.taskHooks(l.Programs)
	}
	for rank, placement := range g.Tasks {
		if placement.Share != s.env.Share {
			continue
		}
		cpus, gpus, err := binder.bind(placement, localRank)
		t, vars := &task{rank: int32(rank)}, s.env.taskVars(stepVars, gpus, rank, localRank, l.Pmi)
		if l.NoGpus {
			vars.hideGPUs()
		}
		localRank++
		if p.pmix != nil {
			maps.Copy(vars, p.pmix.Variables(rank))
		}
		if binder.cpuBinding.Verbose || binder.gpuBinding.Verbose {
			line := fmt.Appendf(nil, "%s: task %d has CPUs %s and GPUs %s\n", placement.Node, rank, cmp.Or(cores.List(cpus), "all"), cmp.Or(cores.List(gpus), "none"))
			p.send(&v1.StepOutput{Message: &v1.StepOutput_Stderr{Stderr: &v1.TaskData{Rank: t.rank, Data: line}}})
		}
		run := processSpec{env: vars.list(), dir: cmp.Or(l.Dir, s.env.Job.Spec.WorkDir), task: true, umask: l.Umask, stack: l.Stack, cpus: cpus, nodeLimits: s.env.Policy.GetNodeLimits()}
		if warning := s.env.replaceMissingDir(&run); warning != nil {
			p.send(&v1.StepOutput{Message: &v1.StepOutput_Stderr{Stderr: &v1.TaskData{Rank: t.rank, Data: warning}}})
		}
		if l.Inherit {
			run.umask = s.env.Script.Umask
		}
		if err = cmp.Or(err, pmixErr, programErr); err == nil {
			run.args = argsOf(rank)
			err = t.start(s.children, hooks, run, vars["PATH"], l)
		}
		if err != nil {
			errno, _ := errors.AsType[syscall.Errno](err)
			p.running.Go(func() { p.reportExit(t, &v1.TaskEnd{Code: int32(cmp.Or(errno, syscall.EIO)), Error: err.Error()}) })
			continue
		}
		p.tasks[t.rank] = t
		if t.stdin != nil {
			go p.input.copyTo(t.stdin, p.input.tail, t.ended, t.terminal == nil)
		}
		p.running.Go(func() { p.relayOutput(t) })
	}
	if p.memoryLimit > 0 {
		p.running.Go(func() { p.limitMemory(fmt.Sprint(s.env.Job.Id, ".", g.Number)) })
	}
	return p
}

// programsOf returns a function that gives the program and arguments for each rank.
func programsOf(l *v1.StepLaunch, tasks int) (func(rank int) []string, error) {
	args, text := toStrings(slices.Concat(l.Args, l.Programs.GetArgs())), l.Programs.GetConfiguration()
	if len(text) == 0 {
		return func(int) []string { return args }, nil
	}
	config, err := multiprog.Parse(string(text))
	if err != nil {
		return nil, err
	}
	return func(rank int) []string { return append(config.Args(rank), args...) }, config.Check(tasks)
}

func (p *taskGroup) processes() (all []*child) {
	for _, t := range p.tasks {
		all = append(all, t.child)
	}
	return all
}

// signal signals all processes of the tasks. An SSH server is signalled alone, so that commands under nohup or setsid
// survive a lost connection.
func (p *taskGroup) signal(sig syscall.Signal) (err error) {
	if !p.ssh {
		return p.children.signalTasks(p.processes(), sig)
	}
	for _, server := range p.processes() {
		err = errors.Join(err, p.children.signalChild(server, sig))
	}
	return err
}

func (p *taskGroup) servePMIx(g *v1.StepGrant, l *v1.StepLaunch, node string) (err error) {
	if l.Pmix == "" {
		return nil
	}
	p.pmix, err = pmix.Listen(pmix.Step{Name: l.Pmix, Nodes: job.NodesOf(g), LocalNode: node}, func(rank int32, message []byte) {
		p.send(&v1.StepOutput{Message: &v1.StepOutput_Pmix{Pmix: &v1.TaskData{Rank: rank, Data: message}}})
	}, p.notice)
	return err
}

func (p *taskGroup) notice(err error) {
	p.send(&v1.StepOutput{Message: &v1.StepOutput_Notice{Notice: err.Error()}})
}

func toStrings(all [][]byte) (out []string) {
	for _, b := range all {
		out = append(out, string(b))
	}
	return out
}

func (t *task) start(children *Children, hooks taskHooks, run processSpec, searchPath string, l *v1.StepLaunch) (err error) {
	if _, err := os.Stat(run.dir); err != nil { // check first, because exec's error would suggest that the program is missing
		return fmt.Errorf("the working directory is not visible to the job: %w", err)
	}
	err = t.openFiles(&run, l)
	if err == nil {
		run.path = lookPath(run.args[0], searchPath, run.dir)
		if t.child, t.epilogs, err = hooks.start(children, run); err != nil {
			err = fmt.Errorf("execute %s: %w", run.args[0], err)
		}
	}
	return errors.Join(err, closeAll(run.files))
}

// openFiles creates a task's descriptors. The caller must close run.files.
func (t *task) openFiles(run *processSpec, l *v1.StepLaunch) error {
	add := func(parentEnd, childEnd *os.File) *os.File {
		t.parentFiles, run.files = append(t.parentFiles, parentEnd), append(run.files, childEnd)
		return parentEnd
	}
	run.terminal = l.Terminal != nil && t.rank == 0
	if run.terminal {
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

func closeAll(files []*os.File) (closeErr error) {
	for _, f := range files {
		if err := f.Close(); !errors.Is(err, os.ErrClosed) {
			closeErr = errors.Join(closeErr, err)
		}
	}
	return closeErr
}

// lookPath searches for a program in searchPath, and falls back to the working directory, as Slurm does.
func lookPath(name, searchPath, dir string) string {
	if strings.Contains(name, "/") {
		return name
	}
	for _, searchDir := range filepath.SplitList(cmp.Or(searchPath, commandDir+":"+defaultPath)) {
		if !filepath.IsAbs(searchDir) {
			searchDir = filepath.Join(dir, searchDir)
		}
		file := filepath.Join(searchDir, name)
		if info, err := os.Stat(file); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return file
		}
	}
	return name
}

// relayOutput sends all of a task's output, followed by its exit status.
func (p *taskGroup) relayOutput(t *task) {
	var wg sync.WaitGroup
	failures := make([]error, len(t.outputs)+1)
	for i, f := range t.outputs {
		wg.Go(func() {
			failures[i] = copyOutput(f, t.ended, func(data []byte) {
				chunk := &v1.TaskData{Rank: t.rank, Data: bytes.Clone(data)}
				if i == 0 {
					p.send(&v1.StepOutput{Message: &v1.StepOutput_Stdout{Stdout: chunk}})
				} else {
					p.send(&v1.StepOutput{Message: &v1.StepOutput_Stderr{Stderr: chunk}})
				}
			})
		})
	}
	if t.pmi != nil {
		wg.Go(func() { failures[len(t.outputs)] = p.forwardPMI(t) })
	}
	wg.Wait()
	<-t.ended
	end := &v1.TaskEnd{Code: t.end.Code, Signal: t.end.Signal, Usage: t.usage, EndedUnixMs: time.Now().UnixMilli()}
	end.OutOfMemory = p.outOfMemory.Load() && end.Signal == int32(syscall.SIGKILL)
	if err := <-t.epilogs; err != nil {
		p.notice(err)
	}
	if err := errors.Join(failures...); err != nil {
		end.Code, end.Error = max(1, end.Code), err.Error()
	}
	p.reportExit(t, end)
}

func (p *taskGroup) forwardPMI(t *task) error {
	var buffered []byte
	return copyOutput(t.pmi, t.ended, func(data []byte) {
		for buffered = append(buffered, data...); len(buffered) > 0; {
			line, rest, complete := bytes.Cut(buffered, []byte("\n"))
			if !complete && len(buffered) < bufio.MaxScanTokenSize {
				return
			}
			buffered = rest
			p.send(&v1.StepOutput{Message: &v1.StepOutput_Pmi{Pmi: &v1.TaskData{Rank: t.rank, Data: bytes.Clone(line)}}})
		}
	})
}

func (p *taskGroup) reportExit(t *task, end *v1.TaskEnd) {
	if err := closeAll(t.parentFiles); err != nil && end.Error == "" {
		end.Code, end.Error = max(1, end.Code), err.Error()
	}
	end.Rank, end.MemoryLimited = t.rank, p.memoryLimit > 0
	p.send(&v1.StepOutput{Message: &v1.StepOutput_TaskEnd{TaskEnd: end}})
}

// send sends a message to the caller, or drops it if the caller has disconnected. In that case passInput kills the
// tasks.
func (p *taskGroup) send(m *v1.StepOutput) {
	if !p.callerGone.Load() && p.caller.Send(m) != nil {
		p.callerGone.Store(true)
	}
}

func (p *taskGroup) wait() {
	p.running.Wait()
	if p.pmix != nil {
		if err := p.pmix.Close(); err != nil {
			p.notice(err)
		}
	}
}

// receive handles a message from srun. It never blocks on a task, so signals are delivered even if the tasks do not
// read their input.
func (p *taskGroup) receive(m *v1.StepInput) error {
	var err error
	switch m := m.Message.(type) {
	case *v1.StepInput_Input:
		p.input.add(m.Input)
	case *v1.StepInput_Signal:
		err = p.signal(syscall.Signal(m.Signal))
	case *v1.StepInput_Resize:
		if t := p.tasks[0]; t != nil && t.terminal != nil {
			err = resize(t.terminal, m.Resize)
		}
	case *v1.StepInput_Pmix:
		if p.pmix != nil {
			p.pmix.Reply(m.Pmix.Rank, m.Pmix.Data)
		}
	case *v1.StepInput_Pmi:
		// This write cannot block: responses are short, and a task has only one request outstanding.
		if t := p.tasks[m.Pmi.Rank]; t != nil && t.pmi != nil {
			_, err = t.pmi.Write(m.Pmi.Data)
		}
	}
	if err != nil && !errors.Is(err, os.ErrClosed) && !errors.Is(err, syscall.EPIPE) {
		go p.notice(err)
	}
	return nil
}
