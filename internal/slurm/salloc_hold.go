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
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/jobcall"
)

// Options that srun and salloc share.
const (
	// allocationOptions are the options that have no effect on a step in an existing job.
	allocationOptions = ` account|A= begin|b= clusters|M= comment= constraint|C= container= dependency|d= hold|H licenses|L= deadline=
		cpus-per-gpu= mail-type= mail-user= mincpus= nice? partition|p= qos|q= reservation= signal= tmp= switches= max-switch-wait= `
	shapeOptions = ` exclude|x= exclusive? gpus|G= gpus-per-node= gpus-per-task= gres= job-name|J= nodelist|w= nodes|N= ntasks|n= immediate|I?
		cpus-per-task|c= gpu-bind= overcommit|O nodefile|F= ntasks-per-gpu= ntasks-per-node|tasks-per-node= mem= mem-per-cpu= mem-per-gpu= quiet|Q time|t= help|h `
)

// pendingNoticeDelay is how long a job may be pending before a message is printed. On an idle cluster, a job starts
// within this time.
const pendingNoticeDelay = time.Second

// allocation is a job without a script. This process holds the job by keeping a StepService call open, and the job
// lasts as long as it is held.
type allocation struct {
	*process
	o                     *options
	id                    uint64
	variables             []string
	submitDir, submitHost string

	end     chan *v1.JobEnd // receives the result of the command
	done    chan struct{}   // closed when the job has ended or become unreachable
	lostErr error           // the error that made the job unreachable
}

// openCall opens a StepService call to a job through the host's agent.
func (p *process) openCall(ctx context.Context, open *v1.StepOpen, notice func(string)) (*jobcall.Call, *v1.StepOutput, error) {
	if _, err := os.Stat(p.Socket); err != nil {
		if _, err := p.site(ctx); err != nil { // site waits for the agent, or returns an error that explains why no agent is running
			return nil, nil, err
		}
	}
	return jobcall.Open(ctx, jobcall.Local("unix://"+p.Socket, nil), open, notice)
}

func (a *allocation) printStatus(format string, args ...any) {
	if !a.o.Has("quiet") {
		fmt.Fprintf(a.Stderr, "%s: %s\n", a.Name, fmt.Sprintf(format, args...))
	}
}

// immediateTimeout returns how long --immediate lets a job or step wait, or 0 if the option is not set.
func immediateTimeout(o *options) time.Duration {
	switch {
	case !o.Has("immediate"):
		return 0
	case o.Text("immediate") == "":
		return pendingNoticeDelay
	}
	return max(pendingNoticeDelay, time.Duration(cmdline.Value(o, "immediate", parseUnsigned))*time.Second)
}

// allocate submits a job and waits until it is running. A signal during the wait cancels the job. The caller must
// call release.
func (p *process) allocate(ctx context.Context, o *options, spec *v1.JobSpec) (_ *allocation, err error) {
	a := &allocation{process: p, o: o, end: make(chan *v1.JobEnd, 1), done: make(chan struct{})}
	timeout := immediateTimeout(o)
	var dirErr, hostErr error
	a.submitDir, dirErr = syscall.Getwd()
	a.submitHost, hostErr = os.Hostname()
	if err := cmp.Or(o.Err, dirErr, hostErr, p.CheckCluster(ctx, o)); err != nil {
		return nil, err
	}
	spec = proto.CloneOf(spec)
	spec.Input, spec.Output, spec.Error, spec.NoRequeue = "", os.DevNull, "", true
	req := &v1.SubmitJobRequest{RequestId: rand.Text(), Spec: spec, Script: &v1.JobScript{Kind: job.KindAllocation, Umask: 0o022, Unheld: o.Has("no-shell")}, Hold: o.Has("hold")}
	waitCtx, stop := signal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM)
	defer stop()
	if err := p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) error {
		resp, err := c.Submit(ctx, req)
		a.id = resp.GetId()
		if resp.GetNotice() != "" {
			p.Notice("%s", resp.Notice)
		}
		return err
	}); err != nil {
		if p.Name == "salloc" {
			return nil, errs.Wrap("Job submit/allocate failed", err)
		}
		return nil, errs.Wrap("Unable to allocate resources", err)
	}
	call, err := a.await(waitCtx, timeout)
	if waitCtx.Err() != nil {
		err = fmt.Errorf("job allocation %d has been revoked: %w", a.id, context.Cause(waitCtx))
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

// testAllocation implements srun --test-only.
func (p *process) testAllocation(ctx context.Context, spec *v1.JobSpec, defaultName string) error {
	spec.Name, spec.Input, spec.Output, spec.Error = cmp.Or(spec.Name, defaultName), "", os.DevNull, ""
	req := &v1.SubmitJobRequest{RequestId: rand.Text(), Spec: spec, Script: &v1.JobScript{Kind: job.KindAllocation}, DryRun: true}
	return errs.Wrap("allocation failure", p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) error {
		_, err := c.Submit(ctx, req)
		if err == nil {
			fmt.Fprintln(p.Stderr, "srun:", cmdline.WouldBeAccepted)
		}
		return err
	}))
}

// await waits for the job to start, even if the cluster is unavailable for a long time. It then opens the call that
// holds the job.
func (a *allocation) await(ctx context.Context, timeout time.Duration) (*jobcall.Call, error) {
	announced := false
	for start, backoff := time.Now(), cmdline.NewBackoff(); ; {
		jobs, err := a.list(ctx, &v1.ListJobsRequest{Ids: []uint64{a.id}})
		switch {
		case errs.IsTransient(err):
		case err != nil:
			return nil, err
		case len(jobs) == 0:
			return nil, errs.E(errs.NotFound, "", "the cluster has no record of job %d", a.id)
		case jobs[0].Ended != nil:
			return nil, fmt.Errorf("job allocation %d has been revoked: %s", a.id, cmp.Or(jobs[0].Message, jobs[0].State))
		case jobs[0].State == job.Running:
			call, err := a.open(ctx)
			if errs.IsAny(err, errs.Conflict, errs.Exhausted) || errs.IsTransient(err) {
				break // the job has already ended, or its node is still preparing it
			}
			if announced && err == nil {
				a.printStatus("job %d has been allocated resources", a.id)
			}
			return call, err
		case timeout > 0 && time.Since(start) > timeout:
			return nil, errs.E(errs.Exhausted, "Unable to allocate resources", "%w", cmdline.Busy{})
		case !announced && time.Since(start) > pendingNoticeDelay:
			announced = true
			if a.Name == "salloc" {
				a.printStatus("Pending job allocation %d", a.id)
			}
			a.printStatus("job %d queued and waiting for resources", a.id)
		}
		if err := backoff.Wait(ctx); err != nil {
			return nil, err
		}
	}
}

func (a *allocation) open(ctx context.Context) (*jobcall.Call, error) {
	call, resp, err := a.openCall(ctx, &v1.StepOpen{Job: a.id, Purpose: &v1.StepOpen_Hold{Hold: true}}, func(text string) { a.printStatus("%s", text) })
	if a.variables == nil {
		a.variables = resp.GetGrant().GetVariables()
	}
	return call, err
}

// hold keeps the job alive until it ends. It reconnects after an agent restart, a leader change or an outage.
func (a *allocation) hold(ctx context.Context, call *jobcall.Call) {
	defer close(a.done)
	for {
		if a.lostErr = a.watchCall(call); !errs.IsTransient(a.lostErr) {
			return
		}
		for errs.IsTransient(a.lostErr) && ctx.Err() == nil {
			call, a.lostErr = a.open(ctx)
		}
		if a.lostErr != nil {
			return
		}
	}
}

func (a *allocation) watchCall(call *jobcall.Call) error {
	defer call.Close()
	ended := make(chan error, 1)
	go func() {
		m, err := call.Recv()
		for ; err == nil && m.GetJobEnd() == nil; m, err = call.Recv() {
			if a.Name == "salloc" { // srun does not print the notice here, because it also receives the notice on its step's call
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
		a.end <- end // put the result back, so that it is sent again after a reconnect if this call fails
		return <-ended
	}
}

// release ends the job with the command's result, and returns that result.
func (a *allocation) release(ctx context.Context, result error) error {
	code, isExitCode := errors.AsType[cmdline.ExitCode](result)
	if !isExitCode && result != nil {
		code = 1
	}
	a.end <- &v1.JobEnd{Code: int32(code)}
	if !a.awaitRelease(ctx) {
		return result
	}
	if a.lostErr != nil && !errors.Is(a.lostErr, errs.Conflict) {
		if err := a.cancel(ctx); err != nil {
			a.Report(errs.Wrap(fmt.Sprint("release job ", a.id), err))
		}
	}
	return result
}

// awaitRelease waits until the job has ended. During an outage, the user can interrupt the wait, and it then returns false.
func (a *allocation) awaitRelease(ctx context.Context) bool {
	select {
	case <-a.done:
		return true
	case <-time.After(cmdline.RetryNoticeDelay):
	}
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	a.printStatus("waiting for the cluster to release job %d; press Ctrl-C to leave it to time out", a.id)
	select {
	case <-a.done:
		return true
	case <-ctx.Done():
		return false
	}
}

func (a *allocation) cancel(ctx context.Context) error {
	req := &v1.ChangeJobRequest{RequestId: rand.Text(), Id: a.id, Action: "cancel"}
	return a.call(ctx, func(ctx context.Context, c v1.JobServiceClient) error {
		_, err := c.Change(ctx, req)
		return err
	})
}
