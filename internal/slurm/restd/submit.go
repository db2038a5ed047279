package restd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
)

func (r *request) submit(ctx context.Context) (object, error) {
	data, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, errs.WrapAs(errs.Invalid, "read the request", err)
	}
	req, err := r.submission(data)
	if err != nil {
		return nil, errs.WrapAs(errs.Invalid, "", err)
	}
	resp, err := r.jobs.Submit(ctx, req)
	if errors.Is(err, errs.NotFound) { // such as an unknown partition; a 404 would mean that the route does not exist
		return nil, cmdline.Invalid("%w", err)
	} else if err != nil {
		return nil, err
	}
	if resp.Notice != "" {
		r.warnings = append(r.warnings, resp.Notice)
	}
	if req.DryRun {
		r.warnings = append(r.warnings, cmdline.WouldBeAccepted)
	}
	out := object{"job_id": resp.Id, "step_id": "batch", "job_submit_user_msg": strings.Join(r.warnings, "\n")}
	if r.version == 40 || r.version == 41 {
		out["result"] = maps.Clone(out)
	}
	return out, nil
}

// submission translates the body of a request.
func (r *request) submission(data []byte) (*v1.SubmitJobRequest, error) {
	d, err := decodeDescription(data)
	if err != nil {
		return nil, err
	}
	job := cmdline.RemoteJob{
		Script: d.take("script"), Argv: d.takeList("argv"), Env: d.takeEnvironment(), Fields: d.takeCombined(), Dir: r.site.GetCaller().GetHome(),
	}
	minCPUs, err := strconv.ParseUint(cmp.Or(d.take("minimum_cpus"), "0"), 10, 26)
	if err != nil {
		d.fail("minimum_cpus", errors.New("expected a number of CPUs"))
	}
	fields, err := convert(d.values, "job.", jobFields(r.version))
	if err := cmp.Or(d.err, err, checkConflicts(slices.Concat(job.Fields, fields))); err != nil {
		return nil, err
	}
	for _, f := range fields {
		if name, ok := strings.CutPrefix(f.Option, unset); ok {
			job.Unset = append(job.Unset, name)
		} else {
			job.Fields = append(job.Fields, f)
		}
	}
	submission, notices, err := job.Submission(r.site.GetCluster(), r.now)
	if err != nil {
		return nil, err
	}
	if !path.IsAbs(submission.Spec.WorkDir) {
		return nil, cmdline.Invalid("job.current_working_directory: an absolute path is required")
	}
	r.warnings = notices
	if slices.Contains(fields, cmdline.Field{Name: "job.priority", Option: holdByPriority}) {
		r.warnings = append(r.warnings, "the job is held because its priority is 0; run `scontrol release` to start it")
	}
	req := &v1.SubmitJobRequest{}
	text, err := json.Marshal(submission)
	if err := cmp.Or(err, protojson.Unmarshal(text, req)); err != nil {
		return nil, err
	}
	requireCPUs(req.Spec, int32(minCPUs))
	return req, nil
}

// requireCPUs gives a job at least total CPUs, for which sbatch has no option. If the tasks need fewer, each node
// provides an equal part.
func requireCPUs(s *v1.JobSpec, total int32) {
	nodes := job.MinNodes(s)
	tasks := cmp.Or(int64(s.Tasks), int64(nodes)*int64(max(1, s.TasksPerNode)))
	if s.Overcommit || int64(total) > tasks*int64(max(1, s.CpusPerTask)) {
		s.MinCpus = max(s.MinCpus, (total+nodes-1)/nodes)
	}
}

// decodeBody decodes the body of a request. members describes a valid body, for the hint.
func decodeBody(data []byte, body any, members string) error {
	in := json.NewDecoder(bytes.NewReader(data))
	in.UseNumber()
	in.DisallowUnknownFields()
	switch err := in.Decode(body); {
	case err != nil:
		return cmdline.Invalid("invalid request body: %w", err).WithHint("send a JSON object with %s", members)
	case len(bytes.TrimSpace(data[in.InputOffset():])) > 0 || !utf8.Valid(data):
		return cmdline.Invalid("the request body must be one JSON object in UTF-8")
	}
	return nil
}

// decodeDescription returns the job of a submission, including its script, without the fields that have no value.
func decodeDescription(data []byte) (*description, error) {
	var body struct {
		Script string   `json:"script"`
		Job    object   `json:"job"`
		Jobs   []object `json:"jobs"`
	}
	if err := decodeBody(data, &body, "the members job and script"); err != nil {
		return nil, err
	}
	if body.Job != nil {
		body.Jobs = append(body.Jobs, body.Job)
	}
	if len(body.Jobs) > 1 {
		return nil, cmdline.Unsupported("heterogeneous jobs (several components in jobs)").WithHint("submit each component as a job")
	} else if len(body.Jobs) == 0 || body.Jobs[0] == nil {
		return nil, cmdline.Invalid("job is required")
	}
	job := body.Jobs[0]
	maps.DeleteFunc(job, isUnset)
	if body.Script != "" {
		if job["script"] != nil && job["script"] != body.Script {
			return nil, cmdline.Invalid("script and job.script differ").WithHint("send only one of them")
		}
		job["script"] = body.Script
	}
	return &description{values: job}, nil
}
