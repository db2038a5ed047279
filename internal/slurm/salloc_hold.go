package slurm

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/jobcall"
)

// Options that srun and salloc treat alike.
const (
	// allocationOptions have no meaning for a step in a job that exists.
	allocationOptions = ` account|A= begin|b= clusters|M= comment= constraint|C= container= dependency|d= hold|H licenses|L= mem=
		cpus-per-gpu= mem-per-cpu= mem-per-gpu= mail-type= mail-user= mincpus= nice? partition|p= qos|q= reservation= signal= tmp= `
	shapeOptions = ` exclude|x= exclusive? gpus|G= gpus-per-node= gpus-per-task= gres= job-name|J= nodelist|w= nodes|N= ntasks|n= immediate|I?
		cpus-per-task|c= gpu-bind= overcommit|O nodefile|F= ntasks-per-gpu= ntasks-per-node|tasks-per-node= quiet|Q time|t= help|h `
)

// noticeAfter is how long a job may wait before its user is told. An idle cluster starts it sooner.
const noticeAfter = time.Second

// allocation is a job without a script, which lasts while this process holds it.
type allocation struct {
	*process
	o                     *options
	id                    uint64
	variables             []string
	submitDir, submitHost string

	end  chan *v1.JobEnd // gets the result of the command
	over chan struct{}   // closed when the job has ended or is out of reach
	lost error           // why it is out of reach
}

// enter calls a job through the host's agent.
func (p *process) enter(ctx context.Context, open *v1.StepOpen, notice func(string)) (*jobcall.Call, *v1.StepOutput, error) {
	if _, err := os.Stat(p.Socket); err != nil {
		if _, err := p.site(ctx); err != nil { // it waits for the agent, or says why there is none
			return nil, nil, err
		}
	}
	return jobcall.Open(ctx, jobcall.Local("unix://"+p.Socket, nil), open, notice)
}

func (a *allocation) say(format string, args ...any) {
	if !a.o.Has("quiet") {
		fmt.Fprintf(a.Stderr, "%s: %s\n", a.Name, fmt.Sprintf(format, args...))
	}
}

// immediately returns how long --immediate lets a job or step wait, or 0.
func immediately(o *options) time.Duration {
	switch {
	case !o.Has("immediate"):
		return 0
	case o.Text("immediate") == "":
		return noticeAfter
	}
	return max(noticeAfter, time.Duration(cmdline.Value(o, "immediate", parseUnsigned))*time.Second)
}

// allocate submits a job and waits until it runs. A signal cancels it meanwhile. The caller calls release.
func (p *process) allocate(ctx context.Context, o *options, spec *v1.JobSpec) (_ *allocation, err error) {
	a := &allocation{process: p, o: o, end: make(chan *v1.JobEnd, 1), over: make(chan struct{})}
	within := immediately(o)
	var dirErr, hostErr error
	a.submitDir, dirErr = syscall.Getwd()
	a.submitHost, hostErr = os.Hostname()
	if err := cmp.Or(o.Err, dirErr, hostErr, p.CheckCluster(ctx, o)); err != nil {
		return nil, err
	}
	spec = proto.CloneOf(spec)
	spec.Input, spec.Output, spec.Error, spec.NoRequeue = "", os.DevNull, "", true
	req := &v1.SubmitJobRequest{RequestId: rand.Text(), Spec: spec, Script: &v1.JobScript{Kind: job.KindAllocation, Umask: 0o022, Unheld: o.Has("no-shell")}, Hold: o.Has("hold")}
	waiting, stop := signal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM)
	defer stop()
	if err := p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) error {
		answer, err := c.Submit(ctx, req)
		if a.id = answer.GetId(); answer.GetNotice() != "" {
			p.Notice("%s", answer.Notice)
		}
		return err
	}); err != nil {
		if p.Name == "salloc" {
			return nil, errs.Wrap("Job submit/allocate failed", err)
		}
		return nil, errs.Wrap("Unable to allocate resources", err)
	}
	call, err := a.await(waiting, within)
	if waiting.Err() != nil {
		err = fmt.Errorf("job allocation %d has been revoked: %w", a.id, context.Cause(waiting))
	}
	if err != nil {
		return nil, errors.Join(err, a.cancel(ctx))
	}
	if req.Script.Unheld {
		call.Close()
	} else {
		go a.hold(ctx, call)
	}
	return a, nil
}

// await waits for the start of the job, however long the cluster is away, and begins to hold it.
func (a *allocation) await(ctx context.Context, within time.Duration) (*jobcall.Call, error) {
	told := false
	for start, pause := time.Now(), cmdline.Backoff(0); ; {
		jobs, err := a.list(ctx, &v1.ListJobsRequest{Ids: []uint64{a.id}})
		switch {
		case cmdline.Transient(err):
		case err != nil:
			return nil, err
		case len(jobs) == 0:
			return nil, errs.E(errs.NotFound, "", "the cluster has no record of job %d", a.id)
		case jobs[0].Ended != nil:
			return nil, fmt.Errorf("job allocation %d has been revoked: %s", a.id, cmp.Or(jobs[0].Message, jobs[0].State))
		case jobs[0].State == job.Running:
			call, err := a.open(ctx)
			if errors.Is(err, errs.Conflict) || errors.Is(err, errs.Exhausted) || cmdline.Transient(err) {
				break // it has ended already, or its node still prepares it
			}
			if told && err == nil {
				a.say("job %d has been allocated resources", a.id)
			}
			return call, err
		case within > 0 && time.Since(start) > within:
			return nil, errs.E(errs.Exhausted, "Unable to allocate resources", "%w", cmdline.Busy{})
		case !told && time.Since(start) > noticeAfter:
			if told = true; a.Name == "salloc" {
				a.say("Pending job allocation %d", a.id)
			}
			a.say("job %d queued and waiting for resources", a.id)
		}
		if err := pause.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

func (a *allocation) open(ctx context.Context) (*jobcall.Call, error) {
	call, answer, err := a.enter(ctx, &v1.StepOpen{Job: a.id, Purpose: &v1.StepOpen_Hold{Hold: true}}, func(text string) { a.say("%s", text) })
	if a.variables == nil {
		a.variables = answer.GetGrant().GetVariables()
	}
	return call, err
}

// hold keeps the job until it has ended. It calls again after a restart of an agent or a change of the leader.
func (a *allocation) hold(ctx context.Context, call *jobcall.Call) {
	defer close(a.over)
	for {
		if a.lost = a.follow(call); !cmdline.Transient(a.lost) {
			return
		}
		if call, a.lost = a.open(ctx); a.lost != nil {
			return
		}
	}
}

func (a *allocation) follow(call *jobcall.Call) error {
	defer call.Close()
	ended := make(chan error, 1)
	go func() {
		m, err := call.Recv()
		for ; err == nil && m.GetJobEnd() == nil; m, err = call.Recv() {
			if a.Name == "salloc" { // srun hears it with its step
				a.Report(errors.New(m.GetNotice()))
			}
		}
		ended <- err
	}()
	select {
	case err := <-ended:
		return err
	case end := <-a.end:
		call.Send(&v1.StepInput{Message: &v1.StepInput_Release{Release: end}})
		a.end <- end // for another call, if this one fails
		return <-ended
	}
}

// release ends the job with the result of the command, and returns that result.
func (a *allocation) release(ctx context.Context, result error) error {
	code, plain := errors.AsType[cmdline.ExitCode](result)
	if !plain && result != nil {
		code = 1
	}
	a.end <- &v1.JobEnd{Code: int32(code)}
	if <-a.over; a.lost != nil && !errors.Is(a.lost, errs.Conflict) {
		if err := a.cancel(ctx); err != nil {
			a.Report(errs.Wrap(fmt.Sprint("release job ", a.id), err))
		}
	}
	return result
}

func (a *allocation) cancel(ctx context.Context) error {
	req := &v1.ChangeJobRequest{RequestId: rand.Text(), Id: a.id, Action: "cancel"}
	return a.call(ctx, func(ctx context.Context, c v1.JobServiceClient) error {
		_, err := c.Change(ctx, req)
		return err
	})
}
