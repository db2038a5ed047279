package slurm

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
)

func scancelCommand() command {
	return command{
		usage: "[OPTION]... [JOB[_INDEX]]...\nCancel jobs, or send them a signal. Example: scancel 12 13_4",
		run:   (*process).scancel, kind: cmdline.Change,
		options: cmdline.Syntax{
			Supported: `account|A= batch|b clusters|cluster|M= ctld full|f me name|jobname|n= nodelist|w= partition|p= qos|q= quiet|Q reservation|R= signal|s=
				states|state|t= user|u= verbose|v help`,
			Ignored:  `hurry|H`,
			Rejected: `cron|c interactive|i sibling= wckey=`,
			Variables: `SCANCEL_ACCOUNT SCANCEL_BATCH SCANCEL_FULL SCANCEL_INTERACTIVE SCANCEL_NAME SCANCEL_PARTITION SCANCEL_QOS SCANCEL_STATE=states
				SCANCEL_USER SCANCEL_VERBOSE SCANCEL_WCKEY`,
		},
	}
}

func (p *process) scancel(ctx context.Context, o *options, args []string) (result error) {
	signal := cmdline.Value(o, "signal", cmdline.ParseSignal)
	if o.Has("me") && o.Has("user") { // Only this selection depends on the release.
		if err := p.loadRelease(ctx); err != nil {
			return err
		}
	}
	s, err := p.selection(o, args)
	if err := cmp.Or(err, p.CheckCluster(ctx, o)); err != nil {
		return err
	}
	if rejectSteps(s.refs) != nil {
		if hasFilter(o) || slices.ContainsFunc(s.refs, func(r reference) bool {
			return r.indexes.Count() > 1 || r.step == "" || strings.Trim(r.step, cmdline.Digits) != ""
		}) {
			return cmdline.Unsupported("this selection of steps").WithHint("specify only steps, as in 12.0 or 12_3.0; use --batch to signal the script")
		}
		return p.signalSteps(ctx, o, s.refs, cmp.Or(signal, int32(syscall.SIGKILL)))
	}
	req := signalRequest(o, signal)
	if hasFilter(o) {
		owner := p.ownUserFilter()
		if p.uid == 0 { // As in Slurm, root's filters select the jobs of all users.
			owner = nil
		}
		if s.refs, err = p.matchingJobs(ctx, s, owner, req.Signal != 0); err != nil {
			return err
		}
	} else if len(s.refs) == 0 {
		return cmdline.Invalid("No job identification provided").WithHint("specify job IDs, or select jobs with --me, --name or --state")
	}
	for refs := range slices.Chunk(s.refs, cancelBatch) {
		if req.Signal == 0 && !o.Has("verbose") {
			if refs, err = p.cancelMany(ctx, refs); err != nil {
				return err
			}
		}
		failed, err := p.signalEach(ctx, o, req, refs)
		if err != nil {
			return err
		} else if failed {
			result = cmdline.ExitCode(1)
		}
	}
	if result == nil || !o.Has("ctld") && !o.Has("clusters") { // In Slurm, --clusters implies --ctld.
		return result
	}
	if err := p.loadRelease(ctx); err != nil || p.release().ctldOnlyReports {
		return err
	}
	return result
}

func hasFilter(o *options) bool {
	return slices.ContainsFunc([]string{"account", "me", "name", "nodelist", "partition", "qos", "reservation", "states", "user"}, o.Has)
}

// signalRequest returns the request that sends a signal. Without a signal, or with SIGKILL, it cancels the job.
func signalRequest(o *options, signal int32) *v1.ChangeJobRequest {
	if signal == 0 || signal == int32(syscall.SIGKILL) {
		return &v1.ChangeJobRequest{Action: "cancel"}
	}
	return &v1.ChangeJobRequest{Action: "signal", Signal: signal, ToScript: o.Has("batch") || o.Has("full"), ToSteps: !o.Has("batch") || o.Has("full")}
}

// cancelBatch is the most jobs that a CancelManyJobsRequest may have.
const cancelBatch = 128

// cancelMany cancels jobs in one call. It returns the references that must be cancelled one by one.
func (p *process) cancelMany(ctx context.Context, refs []reference) ([]reference, error) {
	req := &v1.CancelManyJobsRequest{RequestId: rand.Text()}
	for _, r := range refs {
		req.Ids = append(req.Ids, r.id)
	}
	// Elements must keep their place in the order, or they could start on the nodes of the other jobs.
	if len(refs) == 1 || slices.ContainsFunc(refs, func(r reference) bool { return len(r.indexes) > 0 }) {
		return refs, nil
	}
	var resp *v1.CancelManyJobsResponse
	switch err := p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) (err error) {
		resp, err = c.CancelMany(ctx, req)
		return err
	}); {
	case err == nil:
		return slices.DeleteFunc(refs, func(r reference) bool { return !slices.Contains(resp.Remaining, r.id) }), nil
	case errs.IsTransient(err):
		return nil, err
	}
	// The rejection is repeated, and reported, for each job.
	return refs, nil
}

// signalEach sends the request for each job, and reports whether it printed a rejection.
func (p *process) signalEach(ctx context.Context, o *options, req *v1.ChangeJobRequest, refs []reference) (failed bool, err error) {
	for _, r := range refs {
		if o.Has("verbose") {
			if err := p.printVerbose(ctx, o, req, r); err != nil {
				return failed, err
			}
		}
		rejection, err := p.changeOne(ctx, req, r)
		if err != nil {
			return failed, err
		}
		if rejection != nil && !errors.Is(rejection, errs.NotFound) && (!o.Has("quiet") || !errors.Is(rejection, errs.Conflict)) {
			p.Report(killError(r, rejection))
			failed = true
		}
	}
	return failed, nil
}

func killError(r reference, err error) error {
	return errs.Wrap("Kill job error on job id "+r.String(), err)
}

// printVerbose prints the output of --verbose. Clients parse it to learn whether there was a job to cancel, because
// the exit code is 0 either way.
func (p *process) printVerbose(ctx context.Context, o *options, req *v1.ChangeJobRequest, r reference) error {
	scope := ""
	if o.Has("full") {
		scope = "full "
	} else if o.Has("batch") {
		scope = "batch "
	}
	if req.Signal == 0 {
		fmt.Fprintf(p.Stderr, "scancel: Terminating %sjob %s\n", scope, r)
	} else {
		fmt.Fprintf(p.Stderr, "scancel: Signal %d to %sjob %s\n", req.Signal, scope, r)
	}
	jobs, err := p.fetch(ctx, selection{refs: []reference{r}})
	switch {
	case err != nil:
	case len(jobs) == 0:
		p.Report(killError(r, cmdline.Invalid(invalidJobID)))
	case req.Signal == 0 && !slices.ContainsFunc(jobs, func(j *v1.Job) bool { return j.Ended == nil }):
		p.Report(killError(r, cmdline.Invalid("Job/step already completing or completed")))
	}
	return err
}

// matchingJobs returns the unfinished jobs that match a selection. If the selection names no users or jobs, owner is
// its user filter.
//
// Cancelling a running job frees its resources, so a pending job that is about to be cancelled could start on them.
// To prevent that, the result lists newer jobs first, and combines the elements of an array.
func (p *process) matchingJobs(ctx context.Context, s selection, owner []string, onlyRunning bool) (refs []reference, err error) {
	if len(s.users) == 0 && len(s.refs) == 0 {
		s.users = owner
	}
	elements := map[uint64][]string{}
	err = p.eachSelected(ctx, s, func(j *v1.Job) {
		switch {
		case j.Ended != nil || onlyRunning && j.State != job.Running:
		case j.ArrayId == 0:
			refs = append(refs, reference{id: j.Id})
		default:
			elements[j.ArrayId] = append(elements[j.ArrayId], j.Indexes)
		}
	})
	if err != nil {
		return nil, err
	}
	for id, lists := range elements {
		indexes, err := job.ParseIndexes(strings.Join(lists, ","))
		if err != nil {
			return nil, err
		}
		refs = append(refs, referencesTo(id, indexes)...)
	}
	slices.SortStableFunc(refs, func(a, b reference) int { return cmp.Compare(b.id, a.id) })
	return refs, nil
}

// maxRanges is the number of index ranges that always fit in a ChangeJobRequest.
const maxRanges = 2500

// referencesTo splits the elements of a fragmented array among several requests, highest indexes first.
func referencesTo(array uint64, indexes job.Indexes) (refs []reference) {
	for part := range slices.Chunk(indexes, maxRanges) {
		refs = append(refs, reference{id: array, indexes: part})
	}
	slices.Reverse(refs)
	return refs
}

// eachSelected calls visit for each job that matches a selection. The job may have only the fields of a brief listing,
// and is valid only during the call.
func (p *process) eachSelected(ctx context.Context, s selection, visit func(*v1.Job)) error {
	if len(s.refs) > 0 {
		jobs, err := p.fetch(ctx, s)
		if err != nil {
			return err
		}
		for _, j := range jobs {
			if !s.excludes(j) {
				visit(j)
			}
		}
		p.reportUnknownUsers(ctx, s.users, jobs)
		return nil
	}
	batches, kinds, err := p.listBriefly(ctx, s)
	if err != nil {
		return err
	}
	_, rows := queueRows(batches, s)
	for _, row := range rows {
		visit(row.load())
	}
	p.reportUnknownUsers(ctx, s.users, kinds)
	return nil
}

// signalSteps sends a signal to each step. If signalling a step fails, it prints the error and continues with the
// next step.
func (p *process) signalSteps(ctx context.Context, o *options, refs []reference, signal int32) (result error) {
	for _, r := range refs {
		step, err := parseUnsigned(r.step)
		if err != nil {
			return cmdline.Invalid("step %s: %w", r.step, err)
		}
		if o.Has("verbose") && signal == int32(syscall.SIGKILL) {
			fmt.Fprintf(p.Stderr, "scancel: Terminating step %s\n", r)
		} else if o.Has("verbose") {
			fmt.Fprintf(p.Stderr, "scancel: Signal %d to step %s\n", signal, r)
		}
		err = p.signalStep(ctx, r, &v1.StepSignal{Step: int32(step), Signal: signal})
		if err != nil && !errors.Is(err, errs.NotFound) && (!o.Has("quiet") || !errors.Is(err, errs.Conflict)) {
			p.Report(errs.Wrap("Kill job error on job step id "+r.String(), err))
			result = cmdline.ExitCode(1)
		}
	}
	return result
}

func (p *process) signalStep(ctx context.Context, r reference, signal *v1.StepSignal) error {
	id, err := p.elementID(ctx, r)
	if err != nil {
		return err
	}
	call, _, err := p.openCall(ctx, &v1.StepOpen{Job: id, Purpose: &v1.StepOpen_Signal{Signal: signal}}, func(text string) { p.Notice("%s", text) })
	if err != nil {
		return err
	}
	return call.Close()
}

func rejectSteps(refs []reference) error {
	if slices.ContainsFunc(refs, func(r reference) bool { return r.step != "" }) {
		return cmdline.Unsupported("changes to a single step").WithHint("specify the whole job")
	}
	return nil
}

// changeOne sends the request for one job. It sets rejection if the cluster rejected the request, and err if the
// cluster could not be reached.
func (p *process) changeOne(ctx context.Context, req *v1.ChangeJobRequest, r reference) (rejection, err error) {
	req.RequestId, req.Id, req.Indexes = rand.Text(), r.id, r.indexes.String()
	var callErr error
	err = p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) error {
		_, callErr = c.Change(ctx, req)
		return callErr
	})
	if callErr == nil || errs.IsTransient(err) {
		return nil, err
	}
	return err, nil
}

// change sends the request for each job. If the cluster rejects the request for one job, change prints the error and
// continues with the next job.
func (p *process) change(ctx context.Context, req *v1.ChangeJobRequest, refs []reference) (result error) {
	for _, r := range refs {
		rejection, err := p.changeOne(ctx, req, r)
		if err != nil {
			return err
		} else if onlyControlsStarts(req) && errors.Is(rejection, errs.Conflict) && strings.Contains(rejection.Error(), job.AlreadyFinished) {
			p.Report(rejection) // This is no failure: nothing is left to start.
		} else if rejection != nil {
			p.Report(rejection)
			result = cmdline.ExitCode(1)
		}
	}
	return result
}

// onlyControlsStarts reports whether a request is a release, or sets nothing but the throttle of an array.
func onlyControlsStarts(req *v1.ChangeJobRequest) bool {
	u := req.Update
	return req.Action == "release" || u != nil && u.Throttle != nil && proto.Equal(u, &v1.JobUpdate{Throttle: u.Throttle})
}
