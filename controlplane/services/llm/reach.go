package llm

import (
	"cmp"
	"context"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/internal/errs"
)

// A step that was refused one connection may go on with those that it has. So a run counts as waiting only while it asks:
// its refusals are recorded at most every recordEvery, and its wait ends when none was recorded for quietAfter.
const (
	recordEvery = 5 * time.Second
	quietAfter  = time.Minute
)

// Reach is the jobs.Reach of steps: it connects a step to the job that was started for its provider. A run needs the
// program from its first call on, so a run whose answers are all cached starts none.
//
// Errors: Unavailable while the program does not listen. The step asks again until the leader fails its run.
func Reach(ctx context.Context, host *service.Host, req *v1.LLMRouteRequest, dial func(*v1.Job, uint32) error) error {
	a, err := attemptOf(ctx, host, req.GetKey())
	if err != nil {
		return err
	}
	p, err := a.target(req.GetProvider())
	if err != nil {
		return err
	}
	h, _, err := hostings.Get(a.view, a.herd+"/"+p.Name)
	if err != nil {
		return err
	}
	if h.Program == nil {
		return errs.E(errs.Conflict, "", "provider %s has no program", p.Name)
	}
	j, err := jobs.Running(a.view, h.Job)
	if err != nil {
		return err
	}
	var failed error
	if j == nil || h.Stopping {
		failed = errs.E(errs.Unavailable, "", "the program of provider %s has not started yet", h.Name)
	} else if err := dial(j, h.Program.Port); err != nil {
		failed = errs.E(errs.Unavailable, "", "job %d of provider %s: %s", h.Job, h.Name, err)
	}
	run, connected := a.key.GetRun(), failed == nil
	if u, known := h.Runs[run]; !known || u.Waits.IsZero() != connected || !connected && time.Since(u.Asked) >= min(recordEvery, h.Program.StartTimeout) {
		err = host.Propose(ctx, cmdAsk, asking{h.key(), run, connected}, "", nil)
	}
	return cmp.Or(err, failed)
}
