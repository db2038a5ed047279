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
	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/internal/job/plain"
	"github.com/runink/runink/internal/seal"
)

// maxScript bounds script, arguments and environment together, which travel in one log entry, also when they are sealed again.
const maxScript = 256 << 10

// Submit implements JobService.
func (s *server) Submit(ctx context.Context, req *v1.SubmitJobRequest) (*v1.SubmitJobResponse, error) {
	v, who, err := s.openAsUser(ctx, req.GetCallerUid())
	if err != nil {
		return nil, err
	}
	notice, mailErr := admitMail(v, who.user, req.GetSpec())
	out := &v1.SubmitJobResponse{Notice: notice}
	payload, err := s.prepare(readSite(v), who, service.CallerOf(ctx).String(), req)
	if err = cmp.Or(mailErr, err); err != nil || req.GetDryRun() {
		return out, err
	}
	return out, s.h.ProposeEncoded(ctx, who.principal, cmdSubmit, payload, req.GetRequestId(), &out.Id)
}

// SubmitMany implements JobService. The jobs are proposed side by side, so they share a write to the disk.
func (s *server) SubmitMany(ctx context.Context, req *v1.SubmitManyJobsRequest) (*v1.SubmitManyJobsResponse, error) {
	type opened struct {
		v   *siteView
		who caller
		err error
	}
	users, out := map[uint32]opened{}, &v1.SubmitManyJobsResponse{Ids: make([]uint64, len(req.GetJobs())), Notices: make([]string, len(req.GetJobs()))}
	var proposals []func()
	for i, j := range req.GetJobs() {
		u, known := users[j.CallerUid]
		if !known {
			var v barn.View
			v, u.who, u.err = s.openAsUser(ctx, j.CallerUid)
			u.v = readSite(v)
			users[j.CallerUid] = u
		}
		// The caller repeats a job without an id by Submit, which returns the error.
		if u.err != nil || j.GetDryRun() {
			continue
		}
		ctx, err := s.h.AsRequest(ctx, v1.JobService_Submit_FullMethodName, j)
		if err == nil {
			out.Notices[i], err = admitMail(u.v.View, u.who.user, j.GetSpec())
		}
		if err != nil {
			continue
		}
		if payload, err := s.prepare(u.v, u.who, service.CallerOf(ctx).String(), j); err == nil {
			proposals = append(proposals, func() {
				if s.h.ProposeEncoded(ctx, u.who.principal, cmdSubmit, payload, j.GetRequestId(), &out.Ids[i]) != nil {
					out.Ids[i] = 0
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

// prepare admits a job and returns the payload that submits it.
func (s *server) prepare(v *siteView, who caller, via string, req *v1.SubmitJobRequest) ([]byte, error) {
	req.Spec.Allocation = req.GetScript().GetKind() == job.KindAllocation
	r, err := s.admit(v, who, req.GetSpec())
	if err != nil {
		return nil, err
	}
	req.Script.Key = []byte(rand.Text())
	script, err := proto.Marshal(req.GetScript())
	switch {
	case err != nil:
		return nil, err
	case req.GetScript().GetKind() == job.KindProgram && len(req.GetScript().GetArgs()) == 0:
		return nil, errs.E(errs.Invalid, "", "the job names no program").WithField("args")
	case req.GetScript().GetKind() == "" && !bytes.HasPrefix(req.GetScript().GetText(), []byte("#!")):
		return nil, errs.E(errs.Invalid, "", "the script does not begin with #!").WithHint("make its first line #!/bin/sh")
	case len(script) > maxScript:
		return nil, errs.E(errs.Invalid, "", "script and environment have %d bytes, and the limit is %d", len(script), maxScript).
			WithHint("move data from the script into a file")
	case req.GetHold():
		r.HeldBy = reasonHeldUser
	}
	r.Script = "jobs/" + plain.NewID()
	sealed, err := s.h.Secrets.Seal(v.View, r.Script, script)
	if err != nil {
		return nil, err
	}
	return submission{r, sealed, via}.encode()
}

// admit completes what a user asks for, and refuses a job that could never run.
func (s *server) admit(v *siteView, who caller, spec *v1.JobSpec) (r *record, err error) {
	u := who.user
	if spec.Herd = cmp.Or(spec.Herd, u.Herds[0]); !who.sees(spec.Herd) {
		return nil, errs.E(errs.Denied, invalidAccount, "user %s has no account %q", u.Name, spec.Herd).WithHint("use one of: %s", strings.Join(u.Herds, ", "))
	}
	// A control node of an earlier release would drop the field. Without it the job gets CPUs for all its tasks.
	spec.Overcommit = spec.Overcommit && v.StateVersion() >= 3
	r = &record{User: u.Name, UID: u.Uid, Spec: spec}
	if r.Left, err = job.ParseIndexes(cmp.Or(spec.Array, "0")); err != nil {
		return nil, errs.E(errs.Invalid, "", "%w", err).WithField("array")
	}
	if err := checkDependencies(v.View, who, spec); err != nil {
		return nil, errs.Wrap(wrongDependency, err)
	}
	if err := checkFolders(v, spec); err != nil {
		return nil, err
	}
	if err := s.size(v, r); err != nil {
		return nil, err
	}
	return r, r.checkUserLimits(u.Limits)
}

// checkUserLimits refuses a job that alone is above what its user may run.
func (r *record) checkUserLimits(limits *v1.UserLimits) error {
	needs := r.needs()
	needs.MilliCPU = 1000 * int64(r.CPUs)
	if name := needs.Over(scheduler.ResourcesOf(limits.GetRunning())); name != "" {
		return errs.E(errs.Exhausted, overLimit, "the job needs more %s than user %s may have", name, r.User).WithHint("ask for less, or ask an operator")
	}
	return nil
}

// checkSubmitted refuses a job of a user who has as many as the user may submit.
func checkSubmitted(tx *barn.Tx, uid uint32) error {
	if tx.StateVersion() < 3 {
		return nil
	}
	u, err := site.User(tx, uid)
	if most := int(u.GetLimits().GetSubmitted()); most > 0 && keysUpTo(tx, string(namesakes)+key(uint64(uid)), most) == most {
		return errs.E(errs.Exhausted, overLimit, "AssocMaxSubmitJobLimit: user %s may have %d jobs in the queue", u.Name, most).
			WithHint("wait until one has ended, or submit them as an array")
	}
	return err
}

// checkDependencies refuses dependencies on what does not exist, and names each element by its array and index.
func checkDependencies(v barn.View, who caller, spec *v1.JobSpec) error {
	follows := false
	for _, d := range spec.Dependencies {
		if d.Run != "" {
			if v.StateVersion() < 3 {
				return needsVersion(3, "waiting for a pipeline")
			}
			if _, err := admission.ProgressOfRun(v, spec.Herd, d); err != nil {
				return err
			}
			continue
		}
		other, err := who.find(v, d.Job)
		if err == nil && other.ID != d.Job && d.Index == nil {
			var index int
			index, err = indexOf(v, d.Job)
			d.Job, d.Index = other.ID, new(int32(index))
		}
		if err == nil {
			err = other.isNamedBy(d)
		}
		switch corresponds := d.Kind == afterCorresponding; {
		case err != nil:
			return err
		case corresponds && (spec.Array == "" || !other.isArray()):
			d.Kind = "afterok" // as in Slurm
		case corresponds && (follows || spec.AnyDependency || d.Index != nil):
			return errs.E(errs.Unimplemented, "", "aftercorr can name only one whole array, and cannot be one of several alternatives").WithHint("use afterok for the others")
		case corresponds:
			follows = true
		}
	}
	return nil
}

// checkFolders refuses a job whose output would be lost: outside the mounts, a job can write only to its private /tmp.
func checkFolders(v *siteView, spec *v1.JobSpec) error {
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
		hint := "an operator shares a folder with `runink mount put`"
		if len(mounts) > 0 {
			hint = "use a shared folder such as " + mounts[0].Path + "; " + hint
		}
		return errs.E(errs.Invalid, "", "%s is not in a folder that is shared with jobs", name).WithHint("%s", hint)
	}
	return nil
}

// sealCheck is identity.MaySeal with its last success, which saves decoding the cluster's record for each submission. Only
// the state machine uses it.
type sealCheck struct {
	cluster []byte
	kek     string
}

func (c *sealCheck) allows(tx *barn.Tx, box seal.Box) error {
	cluster := identity.ClusterRecord(tx)
	if box.KEK == c.kek && bytes.Equal(cluster, c.cluster) {
		return nil
	}
	err := identity.MaySeal(tx, box)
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
	if err := cmp.Or(identity.RequireHerd(tx, "submit job", r.Spec.Herd), c.allows(tx, p.Script.Box), checkSubmitted(tx, r.UID)); err != nil {
		return nil, err
	}
	if r.ID, err = nextID(tx); err != nil {
		return nil, err
	}
	r.Submitted = m.Time
	tx.Audit(map[string]string{"job": fmt.Sprint(r.ID), "herd": r.Spec.Herd, "via": p.Via})
	if err := errors.Join(secrets.Attach(tx, m, p.Script), liveJobs.Put(tx, key(r.ID), r.ID), r.startWaiting(tx, m.Time), r.offerToMove(tx)); err != nil {
		return nil, err
	}
	return strconv.AppendUint(nil, r.ID, 10), advance(tx, m.Time, r)
}
