package slurm

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"syscall"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/slurm/cmdline"
)

func scancelCommand() command {
	return command{
		usage: "[OPTION]... [JOB[_INDEX]]...\nCancel jobs, or send them a signal. Example: scancel 12 13_4",
		run:   (*process).scancel,
		options: cmdline.Syntax{
			Built: `account|A=$SCANCEL_ACCOUNT batch|b clusters|cluster|M= full|f me name|jobname|n=$SCANCEL_NAME nodelist|w=
				partition|p=$SCANCEL_PARTITION quiet|Q signal|s= states|state|t=$SCANCEL_STATE user|u=$SCANCEL_USER help`,
			Tuning:  `ctld hurry|H verbose|v`,
			Refused: `interactive|i$SCANCEL_INTERACTIVE qos|q=$SCANCEL_QOS reservation|R= sibling= wckey=$SCANCEL_WCKEY`,
		},
	}
}

func (p *process) scancel(ctx context.Context, o *options, args []string) error {
	signal := cmdline.Value(o, "signal", cmdline.ParseSignal)
	s, err := p.selection(o, args)
	if err := cmp.Or(err, p.CheckCluster(ctx, o)); err != nil {
		return err
	}
	selects := slices.ContainsFunc([]string{"account", "me", "name", "nodelist", "partition", "states", "user"}, o.Has)
	if noSteps(s.refs) != nil {
		if selects || slices.ContainsFunc(s.refs, func(r reference) bool {
			return len(r.indexes) > 0 || r.step == "" || strings.Trim(r.step, cmdline.Digits) != ""
		}) {
			return cmdline.Unsupported("this selection of steps").WithHint("name only steps, as in 12.0; `squeue -o %%A` shows the id of an element")
		}
		return p.signalSteps(ctx, s.refs, cmp.Or(signal, int32(syscall.SIGKILL)), o.Has("quiet"))
	}
	req := &v1.ChangeJobRequest{Action: "cancel"}
	if signal != 0 && signal != int32(syscall.SIGKILL) {
		req = &v1.ChangeJobRequest{Action: "signal", Signal: signal, ToScript: o.Has("batch") || o.Has("full"), ToSteps: !o.Has("batch") || o.Has("full")}
	}
	if selects {
		if s.refs, err = p.matching(ctx, s, req.Signal != 0); err != nil {
			return err
		}
	} else if len(s.refs) == 0 {
		return cmdline.Invalid("No job identification provided").WithHint("name job ids, or select jobs with --me, --name or --state")
	}
	return p.change(ctx, req, s.refs, func(err error) bool {
		return errors.Is(err, errs.NotFound) || o.Has("quiet") && errors.Is(err, errs.Conflict)
	})
}

// matching returns the live jobs of a selection, by default the user's own. Later jobs come first, and each array is one
// reference, so that nothing starts in the room that a cancelled job leaves.
func (p *process) matching(ctx context.Context, s selection, onlyRunning bool) (refs []reference, err error) {
	if len(s.users) == 0 && len(s.refs) == 0 {
		s.users = p.me()
	}
	jobs, err := p.fetch(ctx, s)
	if err != nil {
		return nil, err
	}
	elements := map[uint64][]string{}
	for _, j := range jobs {
		switch {
		case s.excludes(j) || j.Ended != nil || onlyRunning && j.State != job.Running:
		case j.ArrayId == 0:
			refs = append(refs, reference{id: j.Id})
		default:
			elements[j.ArrayId] = append(elements[j.ArrayId], j.Indexes)
		}
	}
	for id, lists := range elements {
		indexes, err := job.ParseIndexes(strings.Join(lists, ","))
		if err != nil {
			return nil, err
		}
		refs = append(refs, reference{id: id, indexes: indexes})
	}
	slices.SortFunc(refs, func(a, b reference) int { return cmp.Compare(b.id, a.id) })
	return refs, nil
}

// signalSteps reports a refusal, and continues with the next step.
func (p *process) signalSteps(ctx context.Context, refs []reference, signal int32, quiet bool) (result error) {
	for _, r := range refs {
		step, err := parseUnsigned(r.step)
		if err != nil {
			return cmdline.Invalid("step %s: %w", r.step, err)
		}
		open := &v1.StepOpen{Job: r.id, Purpose: &v1.StepOpen_Signal{Signal: &v1.StepSignal{Step: int32(step), Signal: signal}}}
		call, _, err := p.enter(ctx, open, func(text string) { p.Notice("%s", text) })
		if err == nil {
			err = call.Close()
		}
		if err != nil && !errors.Is(err, errs.NotFound) && (!quiet || !errors.Is(err, errs.Conflict)) {
			p.Report(err)
			result = cmdline.ExitCode(1)
		}
	}
	return result
}

func noSteps(refs []reference) error {
	if slices.ContainsFunc(refs, func(r reference) bool { return r.step != "" }) {
		return cmdline.Unsupported("changes to a single step").WithHint("name the whole job")
	}
	return nil
}

// change sends the request for each job. It reports a refusal unless it is harmless, and continues with the next job.
func (p *process) change(ctx context.Context, req *v1.ChangeJobRequest, refs []reference, harmless func(error) bool) (result error) {
	for _, r := range refs {
		req.RequestId, req.Id, req.Indexes = rand.Text(), r.id, r.indexes.String()
		var answer error
		err := p.call(ctx, func(ctx context.Context, c v1.JobServiceClient) error {
			_, answer = c.Change(ctx, req)
			return answer
		})
		if err != nil && answer == nil || cmdline.Transient(err) {
			return err // the cluster was not reached
		}
		if err != nil && !harmless(err) {
			p.Report(err)
			result = cmdline.ExitCode(1)
		}
	}
	return result
}
