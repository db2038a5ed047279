package admission

import (
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/depend"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// ProgressOf returns how far the run or job has come on which a pipeline of a herd depends.
//
// Errors: NotFound, also for what belongs to another herd; Invalid.
func ProgressOf(d model.Directory, r model.Reader, herd string, on *apiv1.JobDependency) (p depend.Progress, err error) {
	if on.Run != "" || on.Kind == "aftercorr" {
		p, err = ProgressOfRun(r, herd, on)
	} else {
		p.Started, p.Ended, p.Failed, err = d.Job(r, herd, on)
	}
	return p, errs.Wrap("dependency", err)
}

// ProgressOfRun returns how far the pipeline has come on which a job or pipeline of a herd depends. Its errors are those of ProgressOf.
func ProgressOfRun(r model.Reader, herd string, on *apiv1.JobDependency) (p depend.Progress, err error) {
	switch {
	case on.Kind == "aftercorr":
		return p, errs.E(errs.Invalid, "", "aftercorr is for arrays of jobs").WithHint("use afterok")
	case on.Job != 0 || on.Index != nil:
		return p, errs.E(errs.Invalid, "", "it names both a run and a job").WithHint("give each a dependency of its own")
	}
	spec, st, err := model.ReadRun(r, "", on.Run)
	switch {
	case err != nil:
		return p, err
	case spec.Herd != herd:
		return p, model.NoRun("", on.Run)
	case spec.Program != nil:
		return p, errs.E(errs.Invalid, "", "run %s belongs to a batch job", on.Run).WithHint("name the job, %d", spec.Program.Job)
	}
	return depend.ProgressOf(&st), nil
}
