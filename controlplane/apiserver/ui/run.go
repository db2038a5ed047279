package ui

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// runOf returns the run that the request's path names.
func (p *Pages) runOf(r *http.Request, s *session) (*v1.Run, error) {
	return p.runs.Get(s.ctx, &v1.GetRunRequest{Id: r.PathValue("id")})
}

// showRun shows a run's current state.
func (p *Pages) showRun(w http.ResponseWriter, r *http.Request, s *session) error {
	run, err := p.runOf(r, s)
	if err != nil {
		return err
	}
	perms, err := p.permissionsFor(s, run)
	if err != nil {
		return err
	}
	v, err := p.viewOf(s.ctx, run, perms)
	if err != nil {
		return err
	}
	p.show(w, http.StatusOK, s.frame(run.GetName()+" "+run.GetId()), v.page())
	return nil
}

// permissions determines which buttons a page offers. The server checks the permission again when a button is
// pressed.
type permissions struct{ Cancel, Submit bool }

func (p *Pages) permissionsFor(s *session, run *v1.Run) (perms permissions, err error) {
	for method, ok := range map[string]*bool{"RunService/Cancel": &perms.Cancel, "RunService/Submit": &perms.Submit} {
		can, err := p.identity.CanI(s.ctx, &v1.CanIRequest{Method: method, Herd: run.GetHerd()})
		if err != nil {
			return perms, err
		}
		*ok = can.GetAllowed()
	}
	return perms, nil
}

// viewOf prepares a run for display. If some slices are not placed, it also fetches the reasons.
func (p *Pages) viewOf(ctx context.Context, run *v1.Run, perms permissions) (runView, error) {
	v := newRunView(run, perms)
	var err error
	if run.GetJobId() == 0 {
		v.Schedule, err = p.schedules.Get(ctx, &v1.GetScheduleRequest{Herd: run.GetHerd(), Name: run.GetName()})
	}
	if err != nil && !errors.Is(err, errs.NotFound) {
		return v, err
	}
	if v.Finished || !slices.ContainsFunc(v.Slices, func(s sliceRow) bool { return s.Node == "" }) {
		return v, nil
	}
	explanation, err := p.runs.Explain(ctx, &v1.ExplainRunRequest{Id: run.GetId()})
	if err != nil {
		return v, err
	}
	v.explain(explanation)
	return v, nil
}

// followRun streams the live part of a run's page whenever it changes, until the run finishes.
func (p *Pages) followRun(w http.ResponseWriter, r *http.Request, s *session) error {
	if !isPoll(r) {
		w.Header().Set("Transfer-Encoding", "identity") // chunked encoding would need three writes per event instead of one
	}
	e := p.newEventStream(w)
	key := feedKey{run: r.PathValue("id")}
	authorize := func() error {
		run, err := p.runs.Get(s.ctx, &v1.GetRunRequest{Id: key.run})
		if err != nil {
			return err
		}
		key.perms, err = p.permissionsFor(s, run)
		return err
	}
	err, finished := authorize(), false
	if err == nil {
		f, leave := p.feeds.join(key, func(f *feed) { p.feedRun(f, s, key) })
		defer leave()
		if finished, err = p.watchFeed(e, s, f, isPoll(r), authorize); !finished && err != nil && s.ctx.Err() == nil && authorize() == nil {
			// This user may still see the run, so the shared feed failed because the user who started it has lost
			// access. Clear the error, so that the browser reconnects.
			err = nil
		}
	}
	p.endStream(e, err, finished)
	return nil
}

// cancelRun cancels a run. The request ID is derived from the run ID, so that submitting the form twice counts as
// one request.
func (p *Pages) cancelRun(w http.ResponseWriter, r *http.Request, s *session) error {
	id := r.PathValue("id")
	if _, err := p.runs.Cancel(s.ctx, &v1.CancelRunRequest{Id: id, RequestId: "web-page-cancel-" + id}); err != nil {
		return err
	}
	http.Redirect(w, r, "/ui/runs/"+url.PathEscape(id), http.StatusSeeOther)
	return nil
}
