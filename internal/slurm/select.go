package slurm

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/getent"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// invalidJobID is Slurm's error text for an unknown job.
const invalidJobID = "Invalid job id specified"

// reference identifies a job, some elements of an array, or a step: 12, 12_3, 12_[1-3], 12.batch.
type reference struct {
	id      uint64
	indexes job.Indexes
	step    string
}

func (r reference) String() string {
	text := decimal(r.id)
	if n := r.indexes.Count(); n == 1 {
		text += "_" + r.indexes.String()
	} else if n > 1 {
		text += "_[" + r.indexes.String() + "]"
	}
	return strings.TrimSuffix(text+"."+r.step, ".")
}

func parseReferences(lists ...string) (refs []reference, err error) {
	for _, item := range notation.SplitList(strings.Join(lists, ",")) {
		text, step, _ := strings.Cut(item, ".")
		id, indexes, isElement := strings.Cut(strings.TrimSuffix(text, "_*"), "_")
		r := reference{step: step}
		if r.id, err = strconv.ParseUint(id, 10, 63); err == nil && isElement {
			indexes, _, _ = strings.Cut(strings.Trim(indexes, "[]"), "%")
			r.indexes, err = job.ParseIndexes(indexes)
		}
		if strings.Index(id, "+") > 0 {
			return nil, cmdline.Heterogeneous()
		}
		if err != nil || r.id == 0 {
			return nil, cmdline.Invalid("Invalid job id %q", item).WithHint("use the form 12, 12_3 or 12_[1-3]")
		}
		refs = append(refs, r)
	}
	return refs, nil
}

// selection describes the jobs that a command applies to. A filter whose list is empty matches every job.
type selection struct {
	refs []reference
	period
	// details requests steps, earlier attempts and the usage of running jobs.
	details   bool
	forecast  bool // request the expected start time of all pending jobs
	pipelines bool // also request the slices of pipelines

	users, names, accounts, partitions, states, nodes, qos, reservations []string

	licences  []string
	otherThan []string // users whose jobs are excluded
}

// selection parses the filter options that squeue, sacct and scancel share.
func (p *process) selection(o *options, ids []string) (s selection, err error) {
	s = selection{
		users: o.List("user"), names: o.List("name"), accounts: o.List("account"), partitions: o.List("partition"),
		nodes: cmdline.Value(o, "nodelist", notation.ExpandHosts), qos: o.List("qos"), reservations: o.List("reservation"),
	}
	// Reject empty values: an unset shell variable must not make "scancel -u $USER -n $NAME" cancel all of the
	// user's jobs.
	for _, name := range []string{"user", "name", "account", "partition", "nodelist", "states", "qos", "reservation", "jobs"} {
		if o.Has(name) && len(notation.SplitList(o.Text(name))) == 0 && (name != "jobs" || len(ids) == 0) {
			o.Fail(name, cmdline.Invalid("the value is empty"))
		}
	}
	if o.Has("me") && (!p.release().lastUserCounts || o.Overrides("me", "user")) {
		s.users = p.ownUserFilter()
	}
	s.states, err = parseStates(o.List("states"))
	o.Fail("states", err)
	if s.refs, err = parseReferences(slices.Concat(o.All("jobs"), ids)...); err != nil {
		return s, err
	}
	if len(ids) > 0 && len(s.refs) == 0 {
		return s, cmdline.Invalid("the job ID is empty")
	}
	return s, o.Err
}

const unknownUserHint = "check the spelling; if the user does not exist on this host, use the uid"

func (p *process) isUnknownUser(ctx context.Context, name string, jobs []*v1.Job) bool {
	if p.api != nil { // the users of a Client need not exist on this host
		return false
	}
	known := strings.Trim(name, cmdline.Digits) == "" || name == p.Getenv("USER") || slices.ContainsFunc(jobs, func(j *v1.Job) bool { return j.User == name })
	return !known && getent.UserUnknown(ctx, name)
}

// reportUnknownUsers prints an error for each name that neither owns one of the jobs nor exists on this host,
// because a typo would silently select nothing. The command continues: the user may exist on another host.
func (p *process) reportUnknownUsers(ctx context.Context, names []string, jobs []*v1.Job) {
	for _, name := range names {
		if p.isUnknownUser(ctx, name, jobs) {
			p.Report(cmdline.Invalid("Invalid user: %s", name).WithHint(unknownUserHint))
		}
	}
}

// reportUnknownNodes prints an error for each name that is not in any partition, because a typo would otherwise look
// like an idle node. The command still continues: a node that has left its partition may be running jobs.
func (p *process) reportUnknownNodes(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	site, err := p.site(ctx)
	if err != nil {
		return err
	}
	known := map[string]bool{}
	for _, x := range site.Partitions {
		for _, n := range x.Nodes {
			known[n.Name] = true
		}
	}
	for _, name := range names {
		if !known[name] {
			p.Report(cmdline.Invalid("Invalid node name %s", name).WithHint("run `sinfo -N` to list the nodes"))
		}
	}
	return nil
}

// ownUserFilter returns a user filter that matches the caller's jobs. Root is matched by name, because under `runink
// dev` root's jobs have a different uid.
func (p *process) ownUserFilter() []string {
	if p.uid == 0 {
		return []string{"root"}
	}
	return []string{decimal(p.uid)}
}

func matchesFilter(list []string, values ...string) bool {
	return len(list) == 0 || slices.ContainsFunc(values, func(v string) bool { return slices.Contains(list, v) })
}

// excludes reports whether j is excluded by the selection's filters. The IDs and the period are not checked.
func (s selection) excludes(j *v1.Job) bool {
	if len(s.otherThan) > 0 && matchesFilter(s.otherThan, j.User, decimal(j.Uid)) {
		return true
	}
	if len(s.licences) > 0 && !slices.ContainsFunc(s.licences, func(name string) bool { return j.Spec.GetPerJob()["licence/"+name] > 0 }) {
		return true
	}
	return len(s.users) > 0 && !matchesFilter(s.users, j.User, decimal(j.Uid)) || !matchesFilter(s.names, j.Spec.GetName()) ||
		!matchesFilter(s.accounts, j.Spec.GetHerd()) || !matchesFilter(s.partitions, j.Spec.GetPartition()) && !matchesFilter(s.partitions, j.Partitions...) ||
		!matchesFilter(s.states, j.State) ||
		len(s.nodes) > 0 && !matchesFilter(s.nodes, job.Nodes(j)...) || !matchesFilter(s.qos, cmp.Or(j.Spec.GetQos(), "normal")) || !matchesFilter(s.reservations, j.Spec.GetReservation())
}

// request returns the List request for the selection, and the selection's references grouped by ID.
func (s selection) request() (*v1.ListJobsRequest, map[uint64][]reference) {
	req, byID := &v1.ListJobsRequest{Details: s.details, Forecast: s.forecast, Pipelines: s.pipelines}, map[uint64][]reference{}
	for _, r := range s.refs {
		if byID[r.id] = append(byID[r.id], r); len(byID[r.id]) == 1 {
			req.Ids = append(req.Ids, r.id)
		}
	}
	if !s.since.IsZero() {
		req.EndedSince = timestamppb.New(s.since)
	}
	if !s.until.IsZero() {
		req.SubmittedUntil = timestamppb.New(s.until)
	}
	if len(s.refs) == 0 {
		req.Users = s.users
	}
	for _, user := range req.Users {
		if uid, err := strconv.ParseUint(user, 10, 32); err == nil {
			req.Uids = append(req.Uids, uint32(uid))
		}
	}
	return req, byID
}

// fetch returns the jobs that match a selection's IDs or period. It does not apply the other filters, so the caller
// must check each job with selection.excludes.
func (p *process) fetch(ctx context.Context, s selection) ([]*v1.Job, error) {
	req, byID := s.request()
	jobs, err := p.list(ctx, req)
	if err != nil || len(s.refs) == 0 {
		return jobs, err
	}
	var matching []*v1.Job
	for _, j := range jobs {
		if slices.ContainsFunc(slices.Concat(byID[j.Id], byID[j.ArrayId]), func(r reference) bool { return r.indexes == nil }) {
			matching = append(matching, j)
		} else if j.ArrayId != 0 {
			all, err := job.ParseIndexes(j.Indexes)
			if err != nil {
				return nil, err
			}
			selectedIndexes, _ := all.Split(func(i int) bool {
				return slices.ContainsFunc(byID[j.ArrayId], func(r reference) bool { return r.indexes.Has(i) })
			})
			j.Indexes = selectedIndexes.String()
			if len(selectedIndexes) > 0 {
				matching = append(matching, j)
			}
		}
	}
	return matching, nil
}

// elementID returns the job ID under which the nodes know r. If r refers to an array element by index, elementID
// looks up the element's own job ID, and returns Conflict if the element has not been assigned one yet.
func (p *process) elementID(ctx context.Context, r reference) (uint64, error) {
	if len(r.indexes) == 0 {
		return r.id, nil
	}
	jobs, err := p.fetch(ctx, selection{refs: []reference{r}})
	switch {
	case err != nil:
		return 0, err
	case len(jobs) == 0:
		return 0, errs.E(errs.NotFound, invalidJobID, "job %s not found", r).WithHint("run `squeue` to list the jobs")
	case jobs[0].Id == jobs[0].ArrayId:
		return 0, errs.E(errs.Conflict, "", "job %s is not running", r).WithHint("run `sacct -j %s` to see its state", r)
	}
	return jobs[0].Id, nil
}

// foldArrays combines the pending elements of each array, except those that refs name by their own job IDs.
func foldArrays(jobs []*v1.Job, refs []reference) ([]*v1.Job, error) {
	named := map[uint64]bool{}
	for _, r := range refs {
		named[r.id] = true
	}
	return job.FoldPending(jobs, func(j *v1.Job) *v1.Job {
		if named[j.Id] && j.Id != j.ArrayId {
			return nil
		}
		return j
	}, func(*v1.Job) {})
}

// expandArrays gives each element of an array its own row.
func expandArrays(jobs []*v1.Job) (rows []*v1.Job, err error) {
	for _, j := range jobs {
		if !isMultiElement(j) {
			rows = append(rows, j)
			continue
		}
		indexes, err := job.ParseIndexes(j.Indexes)
		if err != nil {
			return nil, err
		}
		template := proto.CloneOf(j)
		template.Spec = nil // the rows share j.Spec, so do not clone it for each
		for i := range indexes.All() {
			row := proto.CloneOf(template)
			row.Spec, row.Indexes = j.Spec, decimal(i)
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// stateCodes returns Slurm's job states with their abbreviations. It includes states that Runink never reports,
// because scripts filter on them.
func stateCodes() map[string]string {
	return map[string]string{
		job.Pending: "PD", job.Running: "R", job.Completing: "CG", job.Completed: "CD", job.Failed: "F", job.Cancelled: "CA",
		job.Timeout: "TO", job.OutOfMemory: "OOM", job.NodeFail: "NF",
		"CONFIGURING": "CF", job.Suspended: "S", job.Preempted: "PR", job.Requeued: "RQ", "BOOT_FAIL": "BF", job.Deadline: "DL",
		"SPECIAL_EXIT": "SE", "STOPPED": "ST", "RESIZING": "RS", "REVOKED": "RV", "SIGNALING": "SI", "STAGE_OUT": "SO",
		"REQUEUE_FED": "RF", "REQUEUE_HOLD": "RH", "RESV_DEL_HOLD": "RD",
	}
}

// printStates implements --helpstate for jobs.
func printStates(p *process) {
	for _, state := range slices.Sorted(maps.Keys(stateCodes())) {
		fmt.Fprintln(p.Stdout, state)
	}
}

func parseStates(words []string) (states []string, err error) {
	for _, word := range words {
		before := len(states)
		for state, code := range stateCodes() {
			if slices.Contains([]string{state, code, "ALL"}, strings.ToUpper(word)) {
				states = append(states, state)
			}
		}
		if len(states) == before {
			return nil, cmdline.Invalid("%q is not a job state", word).WithHint("use all, or any of PD, R, CG, CD, F, CA, TO, OOM and NF")
		}
	}
	return states, nil
}
