package jobs

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/admission"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
	"github.com/runink/runink/internal/trust/seal"
)

// maxScript limits the combined size of the script, its arguments and its environment. They must fit in one log
// entry, both at submission and when they are resealed.
const maxScript = 256 << 10

// Submit implements JobService.
func (s *server) Submit(ctx context.Context, req *v1.SubmitJobRequest) (*v1.SubmitJobResponse, error) {
	v, who, err := s.viewAndUser(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	notice, rewriteErr := s.rewriteRequest(v, who.user, req)
	out := &v1.SubmitJobResponse{SwitchesApply: req.GetSpec().GetSwitches() > 0}
	payload, sizeNotice, err := s.prepare(readSite(v), who, service.CallerOf(ctx).String(), req)
	out.Notice = joinNotices(notice, sizeNotice)
	if err = cmp.Or(rewriteErr, err); err != nil || req.GetDryRun() {
		out.StateVersion = uint32(v.StateVersion())
		return out, err
	}
	return out, s.h.ProposeEncoded(ctx, who.principal, cmdSubmit, payload, req.GetRequestId(), &out.Id)
}

// SubmitMany implements JobService. It proposes the jobs concurrently, so that they share a disk write.
func (s *server) SubmitMany(ctx context.Context, req *v1.SubmitManyJobsRequest) (*v1.SubmitManyJobsResponse, error) {
	type userView struct {
		v   *siteView
		who caller
		err error
	}
	users, out := map[uint32]userView{}, &v1.SubmitManyJobsResponse{Ids: make([]uint64, len(req.GetJobs())), Notices: make([]string, len(req.GetJobs()))}
	var proposals []func()
	for i, j := range req.GetJobs() {
		u, known := users[j.CallerUid]
		if !known {
			var v barn.View
			v, u.who, u.err = s.viewAndUser(ctx, j.CallerUid)
			u.v = readSite(v)
			users[j.CallerUid] = u
		}
		// A rejected job gets no ID. The caller then retries it with Submit, which returns the error.
		if u.err != nil || j.GetDryRun() {
			continue
		}
		ctx, err := s.h.RequestContext(ctx, v1.JobService_Submit_FullMethodName, j)
		if err == nil {
			out.Notices[i], err = s.rewriteRequest(u.v.View, u.who.user, j)
		}
		if err != nil {
			continue
		}
		if payload, sizeNotice, err := s.prepare(u.v, u.who, service.CallerOf(ctx).String(), j); err == nil {
			out.Notices[i] = joinNotices(out.Notices[i], sizeNotice)
			proposals = append(proposals, func() {
				if s.h.ProposeEncoded(ctx, u.who.principal, cmdSubmit, payload, j.GetRequestId(), &out.Ids[i]) != nil {
					out.Ids[i] = 0
				} else {
					s.h.Submissions.Record(service.JobSubmissions, nil)
				}
			})
		}
	}
	var wg sync.WaitGroup
	for _, propose := range proposals {
		wg.Go(propose)
	}
	wg.Wait()
	return out, nil
}

// prepare runs the admission checks on a job and returns the payload for cmdSubmit, and a notice for the user.
func (s *server) prepare(v *siteView, who caller, via string, req *v1.SubmitJobRequest) (payload []byte, notice string, err error) {
	req.Spec.Allocation = req.GetScript().GetKind() == job.KindAllocation
	r, err := s.admit(v, who, req.GetSpec())
	if err != nil {
		return nil, "", err
	}
	req.Script.Key = []byte(rand.Text())
	script, err := proto.Marshal(req.GetScript())
	switch {
	case err != nil:
		return nil, "", err
	case req.GetScript().GetKind() == job.KindProgram && len(req.GetScript().GetArgs()) == 0:
		return nil, "", errs.E(errs.Invalid, "", "a program is required").WithField("args")
	case req.GetScript().GetKind() == "" && !bytes.HasPrefix(req.GetScript().GetText(), []byte("#!")):
		return nil, "", errs.E(errs.Invalid, "", "the script does not begin with #!").WithHint("make its first line #!/bin/sh")
	case len(script) > maxScript:
		return nil, "", errs.E(errs.Invalid, "", "the script and environment are %d bytes, but the limit is %d", len(script), maxScript).
			WithHint("move data from the script into a file")
	case req.GetHold():
		r.HoldReason = reasonHeldUser
	}
	r.Script = "jobs/" + plain.NewID()
	sealed, err := s.h.Secrets.Seal(v.View, r.Script, script)
	if err != nil {
		return nil, "", err
	}
	payload, err = submission{r, sealed, via}.encode()
	return payload, r.excessTasks(), err
}

// admit fills in the defaults of a job spec, and rejects a job that could never run.
func (s *server) admit(v *siteView, who caller, spec *v1.JobSpec) (r *record, err error) {
	u := who.user
	v.users[u.Uid] = u
	if err := chooseHerd(v, u, spec); err != nil {
		return nil, err
	}
	policy, err := v.policy()
	if err != nil {
		return nil, err
	}
	applyRequeuePolicy(spec, policy)
	r = &record{User: u.Name, UID: u.Uid, Spec: spec, SubmitHost: who.node}
	if r.Remaining, err = job.ParseIndexes(cmp.Or(spec.Array, "0")); err != nil {
		return nil, errs.E(errs.Invalid, "", "%w", err).WithField("array")
	}
	if err := checkNotForwarded(v, spec); err != nil {
		return nil, err
	}
	if err := checkDependencies(v.View, who, spec); err != nil {
		return nil, errs.Wrap(dependencyProblem, err)
	}
	if err := checkDirectories(v, spec); err != nil {
		return nil, err
	}
	if err := s.sizeJob(v, r); err != nil {
		return nil, err
	}
	return r, cmp.Or(r.checkUserLimits(u.Limits), checkDeadline(spec))
}

// checkUserLimits rejects a job that by itself exceeds the resource limits of its user.
func (r *record) checkUserLimits(limits *v1.UserLimits) error {
	needs := r.needs()
	needs.MilliCPU = 1000 * int64(r.CPUs)
	if name := needs.FirstOverLimit(scheduler.ResourcesOf(limits.GetRunning())); name != "" {
		return errs.E(errs.Exhausted, overLimit, "the job needs more %s than user %s is allowed", name, r.User).WithHint("request less, or ask an operator to raise the limit")
	}
	return nil
}

// checkSubmitLimit rejects a job if its user already has the maximum number of jobs in the queue.
func checkSubmitLimit(tx *barn.Tx, uid uint32) error {
	if !tx.Has(feature.UserSettings) {
		return nil
	}
	u, err := site.User(tx, uid)
	if limit := int(u.GetLimits().GetSubmitted()); limit > 0 && barn.CountUpTo(tx, string(jobsByName)+key(uint64(uid)), limit) == limit {
		return errs.E(errs.Exhausted, overLimit, "AssocMaxSubmitJobLimit: user %s may have at most %d jobs in the queue", u.Name, limit).
			WithHint("wait until a job has ended, or submit the jobs as an array")
	}
	return err
}

// checkDependencies rejects dependencies on jobs or runs that do not exist. It rewrites each reference to an array
// element as an array ID and an index.
func checkDependencies(v barn.View, who caller, spec *v1.JobSpec) error {
	hasAfterCorr := false
	for _, d := range spec.Dependencies {
		if d.Run != "" {
			if _, err := admission.RunDependencyProgress(v, spec.Herd, d); err != nil {
				return err
			}
			continue
		}
		target, err := who.find(v, d.Job)
		if err == nil && target.ID != d.Job && d.Index == nil {
			var index int
			index, err = indexOf(v, d.Job)
			d.Job, d.Index = target.ID, new(int32(index))
		}
		if err == nil {
			err = target.checkReference(d)
		}
		switch isAfterCorr := d.Kind == afterCorresponding; {
		case err != nil:
			return err
		case isAfterCorr && (spec.Array == "" || !target.isArray()):
			d.Kind = "afterok" // as in Slurm
		case isAfterCorr && (hasAfterCorr || spec.AnyDependency || d.Index != nil):
			return errs.E(errs.Unimplemented, "", "aftercorr must refer to a single whole array, and cannot be one of several alternatives").WithHint("use afterok for the other dependencies")
		case isAfterCorr:
			hasAfterCorr = true
		}
	}
	return nil
}

// checkDirectories rejects a job whose output would be lost. Outside its mounts, a job can write only to its private
// /tmp.
func checkDirectories(v *siteView, spec *v1.JobSpec) error {
	herd, err := v.herd(spec.Herd)
	if err != nil {
		return err
	}
	mounts := herd.mounts
	_, stdout, stderr := job.Files(&v1.Job{Spec: spec})
	for _, name := range []string{spec.WorkDir, stdout, stderr, cmp.Or(spec.Container, "/dev/null")} {
		inside := func(m *v1.Mount) bool { return strings.HasPrefix(path.Clean(name)+"/", m.Path+"/") }
		if name == "/dev/null" || slices.ContainsFunc(mounts, inside) {
			continue
		}
		hint := "ask an operator to share a directory with `runink mount put`"
		if len(mounts) > 0 {
			hint = "use a shared directory such as " + mounts[0].Path + "; " + hint
		}
		return errs.E(errs.Invalid, "", "%s is not in a directory that is shared with jobs", name).WithHint("%s", hint)
	}
	return nil
}

// sealCheck wraps identity.CheckSealingKey and caches its last successful result, which avoids decoding the cluster record
// for every submission. Only the state machine uses it.
type sealCheck struct {
	cluster []byte
	kek     string
}

func (c *sealCheck) allows(tx *barn.Tx, box seal.Box) error {
	cluster := identity.ClusterRecord(tx)
	if box.KEK == c.kek && bytes.Equal(cluster, c.cluster) {
		return nil
	}
	err := identity.CheckSealingKey(tx, box)
	if err == nil {
		c.cluster, c.kek = bytes.Clone(cluster), box.KEK
	}
	return err
}

func (c *sealCheck) submit(tx *barn.Tx, m barn.Meta, payload []byte) (id []byte, err error) {
	p, err := decodeSubmission(payload)
	if err != nil {
		return nil, err
	}
	r := p.Record
	if err := cmp.Or(identity.RequireHerd(tx, "submit job", r.Spec.Herd), c.allows(tx, p.Script.Box), checkSubmitLimit(tx, r.UID)); err != nil {
		return nil, err
	}
	if r.ID, err = nextID(tx); err != nil {
		return nil, err
	}
	r.Submitted = m.Time
	tx.Audit(map[string]string{"job": fmt.Sprint(r.ID), "herd": r.Spec.Herd, "via": p.Via})
	if err := errors.Join(secrets.Attach(tx, m, p.Script), liveJobs.Put(tx, key(r.ID), r.ID), r.startWaiting(tx, m.Time), r.updateMovable(tx)); err != nil {
		return nil, err
	}
	return strconv.AppendUint(nil, r.ID, 10), advance(tx, m.Time, r)
}
