package restd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm"
	"github.com/runink/runink/internal/slurm/cmdline"
)

func (r *request) cancel(ctx context.Context) (object, error) {
	out := object{}
	if r.version >= 42 {
		out["status"] = []object{}
	}
	return out, r.client.Cancel(ctx, r.id, r.fields)
}

// cancelSelected cancels or signals the jobs that the body or the query selects. As in Slurm, the request succeeds
// even if it is rejected for some jobs, and status lists those jobs.
func (r *request) cancelSelected(ctx context.Context) (object, error) {
	fields, err := r.selection()
	if err != nil {
		return nil, err
	}
	results, err := r.client.CancelSelected(ctx, r.site.Caller.GetName(), fields)
	if err != nil {
		return nil, err
	}
	if len(results) == 0 {
		r.warnings = append(r.warnings, "no job matches the filters")
	}
	rejected := slices.DeleteFunc(results, func(c slurm.Cancellation) bool { return c.Rejection == nil })
	return object{"status": rowsOf(rejected, func(c slurm.Cancellation) object {
		_, errno := r.statusOf(c.Rejection)
		if errors.Is(c.Rejection, errs.NotFound) {
			errno = errnoInvalidJobID
		}
		return object{
			"job_id": slurm.Number(c.ID), "step_id": c.Reference, "federation": object{"sibling": ""},
			"error": object{"code": errno, "string": c.Rejection.Error(), "message": describe(c.Rejection)},
		}
	})}, nil
}

// selection combines the fields of the body with those of the query. An empty filter is an error, because dropping it
// would select more jobs.
func (r *request) selection() ([]cmdline.Field, error) {
	data, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, errs.WrapAs(errs.Invalid, "read the request", err)
	}
	var body object
	if len(bytes.TrimSpace(data)) > 0 {
		if err := decodeBody(data, &body, "jobs, or filters such as job_name"); err != nil {
			return nil, err
		}
	}
	maps.DeleteFunc(body, func(name string, value any) bool { return value == nil || name == "flags" && isUnset(name, value) })
	fields, err := convert(body, "", selectionParameters())
	fields = append(fields, r.fields...)
	return fields, cmp.Or(err, checkConflicts(fields))
}
