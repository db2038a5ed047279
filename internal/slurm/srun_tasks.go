package slurm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"sync"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/jobcall"
)

// runTasks starts all tasks and returns their highest exit code.
func (s *step) runTasks(ctx context.Context, launch *v1.StepLaunch, streams *streams) (err error) {
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2,
		syscall.SIGALRM, syscall.SIGCONT, syscall.SIGXCPU, syscall.SIGABRT)
	defer signal.Stop(signals)
	s.call.Send(&v1.StepInput{Message: &v1.StepInput_Launch{Launch: launch}})
	record := s.newRecord()
	var recording sync.WaitGroup
	startRecord := proto.CloneOf(record)
	recording.Go(func() { s.recordStep(ctx, s.job, startRecord) })

	var terminal *os.File
	if launch.Terminal != nil {
		terminal = jobcall.Terminal(s.Stdin)
	}
	restore, err := s.call.ShareTerminal(terminal)
	if err != nil {
		return err
	}
	if slices.Contains(launch.Inputs, "") {
		go s.call.PassInput(jobcall.Read(s.Stdin, s.Report))
	}
	ended, failed := make(chan *v1.TaskEnd), make(chan error, 1)
	go func() { failed <- s.receive(streams, ended) }()
	timing, stopTiming := context.WithCancel(ctx)
	if s.limit > 0 {
		recording.Go(func() { s.abort(awaitLimit(timing, s.limit, s.suspendedTime)) })
	}
	code, err := s.supervise(record, ended, failed, signals)
	stopTiming()
	err = errors.Join(err, restore())
	recording.Wait()
	// The tasks' own times matter only if an outage has delayed them. Otherwise one clock times the whole step.
	if err != nil || record.Ended.AsTime().Before(record.Started.AsTime()) || time.Since(record.Ended.AsTime()) < cmdline.RetryNoticeDelay {
		record.Ended = timestamppb.Now()
	}
	s.recordStep(ctx, s.job, record)
	return cmp.Or[error](err, code)
}

// awaitLimit returns an error once the job has run for limit without being suspended, or nil if ctx ends first.
// suspended returns the job's total so far. If that is unknown, all time counts, so that a step needs no leader.
func awaitLimit(ctx context.Context, limit time.Duration, suspended func(context.Context) (time.Duration, error)) error {
	end := time.Now().Add(limit)
	before, firstErr := suspended(ctx)
	for left := max(1, time.Until(end)); left > 0; {
		if retry.Sleep(ctx, max(time.Second, left)) != nil {
			return nil
		}
		total, err := suspended(ctx)
		if err = cmp.Or(firstErr, err); err != nil {
			return fmt.Errorf("time limit reached, including any time that the job was suspended: %w", err)
		}
		left = time.Until(end) + total - before
	}
	return errors.New("time limit reached")
}

func (s *step) suspendedTime(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	jobs, err := s.list(ctx, &v1.ListJobsRequest{Ids: []uint64{s.job}})
	for _, j := range jobs {
		if j.Id == s.job && j.State != job.Pending { // An array's ID also lists the other elements.
			return time.Duration(job.SuspendedSeconds(j, time.Now())) * time.Second, err
		}
	}
	return 0, err
}

func (s *step) newRecord() *v1.JobStep {
	tasks := int32(len(s.grant.Tasks))
	record := &v1.JobStep{
		Number: uint32(s.grant.Number), Name: cmp.Or(s.spec.Name, stepName(s.argv)), Started: timestamppb.Now(),
		Tasks: tasks, Cpus: tasks * max(1, s.grant.CpusPerTask), Memory: s.grant.TotalMemory, Gpus: s.grant.TotalGpus, Usage: &v1.Usage{},
	}
	for _, t := range s.grant.Tasks {
		record.Shares = append(record.Shares, uint32(t.Share))
	}
	slices.Sort(record.Shares)
	record.Shares = slices.Compact(record.Shares)
	return record
}

// receive writes the tasks' output, and sends each task's exit status to ended, until the step finishes. Writing may
// block if the reader of the output is slow, so signals are handled in another goroutine.
func (s *step) receive(streams *streams, ended chan<- *v1.TaskEnd) error {
	for running := len(s.grant.Tasks); ; {
		m, err := s.call.Recv()
		if running == 0 && err != nil {
			return nil // all tasks have exited, and the end of the stream confirms that the step's CPUs are free
		} else if errors.Is(err, io.EOF) {
			return errs.E(errs.Unavailable, "", "the job ended before step %s finished", s.fullID())
		} else if err != nil {
			return errs.E(errs.KindOf(err), "", "lost contact with step %s, so its tasks will be killed: %w", s.fullID(), err).WithHint("run `sacct -j %d` to see the state of the job", s.job)
		}
		rank := cmp.Or(m.GetStdout().GetRank(), m.GetStderr().GetRank(), m.GetPmi().GetRank(), m.GetPmix().GetRank(), m.GetTaskEnd().GetRank())
		if uint(rank) >= uint(len(s.grant.Tasks)) {
			return errs.E(errs.Internal, "", "step %s has no task %d", s.fullID(), rank)
		}
		switch m := m.Message.(type) {
		case *v1.StepOutput_Stdout:
			streams.write(streams.stdouts, m.Stdout)
		case *v1.StepOutput_Stderr:
			streams.write(streams.stderrs, m.Stderr)
		case *v1.StepOutput_Notice:
			s.Report(errors.New(m.Notice))
		case *v1.StepOutput_Pmi:
			s.pmi.serve(rank, string(m.Pmi.Data), func(rank int32, line string) {
				s.call.Send(&v1.StepInput{Message: &v1.StepInput_Pmi{Pmi: &v1.TaskData{Rank: rank, Data: []byte(line)}}})
			})
		case *v1.StepOutput_Pmix:
			if s.pmix != nil {
				s.abort(s.pmix.Serve(rank, m.Pmix.Data))
			}
		case *v1.StepOutput_TaskEnd:
			if err := streams.flush(rank); err != nil {
				m.TaskEnd.Code, m.TaskEnd.Error = max(1, m.TaskEnd.Code), err.Error()
			}
			running--
			ended <- m.TaskEnd
			if s.pmix != nil {
				s.abort(s.pmix.Ended(rank))
			}
		}
	}
}

// supervise forwards signals and enforces time limits until the step finishes.
func (s *step) supervise(record *v1.JobStep, ended <-chan *v1.TaskEnd, done <-chan error, signals <-chan os.Signal) (highest cmdline.ExitCode, _ error) {
	var stragglers, kill <-chan time.Time
	interrupted := false // while disconnected
	running := len(s.grant.Tasks)
	terminate := func(reason string) {
		if kill == nil && running > 0 {
			s.Report(fmt.Errorf("terminating step %s: %s", s.fullID(), reason))
			s.call.Signal(int(syscall.SIGTERM))
			kill = time.After(job.KillWait)
		}
	}
	for {
		select {
		case err := <-done:
			return highest, err
		case sig := <-signals:
			s.call.Signal(int(sig.(syscall.Signal)))
			switch {
			case !s.call.Disconnected():
			case sig != syscall.SIGINT:
				s.Notice("the cluster is unavailable, so the tasks get signal %d later", sig)
			case interrupted:
				s.call.Cancel()
			default:
				interrupted = true
				s.Notice("the cluster is unavailable, so the tasks get the signal later; press Ctrl-C again to abandon step %s", s.fullID())
			}
		case <-stragglers:
			terminate("--wait timeout expired")
		case reason := <-s.aborts:
			terminate(reason.Error())
		case <-kill:
			s.call.Signal(int(syscall.SIGKILL))
		case t := <-ended:
			running--
			addTaskResult(record, t)
			record.Ended = timestamppb.New(time.UnixMilli(t.EndedUnixMs))
			code := s.reportEnd(t)
			highest = max(highest, code)
			if t.Error != "" || t.OutOfMemory || code != 0 && (s.killOnFailure || s.grant.GetKillOnBadExit() && !s.o.Has("kill-on-bad-exit")) {
				terminate("a task failed")
			} else if s.pmi != nil && s.pmi.active[t.Rank].Load() {
				terminate("a task exited without calling MPI_Finalize")
			}
			if stragglers == nil && s.stragglerTimeout > 0 {
				stragglers = time.After(s.stragglerTimeout)
			}
		}
	}
}

func addTaskResult(step *v1.JobStep, t *v1.TaskEnd) {
	step.ExitCode, step.ExitSignal = max(step.ExitCode, t.Code), cmp.Or(step.ExitSignal, t.Signal)
	if t.OutOfMemory {
		step.ExitSignal = job.OOMSignal
	}
	step.Usage.UserMicros += t.Usage.GetUserMicros()
	step.Usage.SystemMicros += t.Usage.GetSystemMicros()
	step.Usage.PeakMemory = max(step.Usage.PeakMemory, t.Usage.GetPeakMemory())
}

// reportEnd returns the exit code of a task, and prints the reason if the code is not 0.
func (s *step) reportEnd(t *v1.TaskEnd) cmdline.ExitCode {
	reason := fmt.Sprint("Exited with exit code ", t.Code)
	if t.Signal != 0 {
		reason = syscall.Signal(t.Signal).String()
	}
	code := cmdline.ExitCode(jobcall.Code(t.Code, t.Signal))
	if t.OutOfMemory {
		reason, code = "Out Of Memory", 1
	}
	if code != 0 && (!s.o.Has("pty") || t.Error != "") { // an interactive shell exits with the code of its last command, which is not worth reporting
		s.Report(fmt.Errorf("%s: task %d: %s", s.grant.Tasks[t.Rank].Node, t.Rank, cmp.Or(t.Error, reason)))
	}
	return code
}
