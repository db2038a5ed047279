package ui

import (
	"context"
	"net/http"
	"net/url"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
)

// showRun shows a run as it is now.
func (p *Pages) showRun(w http.ResponseWriter, r *http.Request, s *session) error {
	run, err := p.runs.Get(s.ctx, &v1.GetRunRequest{Id: r.PathValue("id")})
	if err != nil {
		return err
	}
	may, err := p.rightsTo(s, run)
	if err != nil {
		return err
	}
	v, err := p.viewOf(s.ctx, run, may)
	if err != nil {
		return err
	}
	p.show(w, http.StatusOK, s.frame(run.GetName()+" "+run.GetId()), v.page())
	return nil
}

// rights are what a page offers. The server decides again when a button is pressed.
type rights struct{ Cancel, Submit bool }

func (p *Pages) rightsTo(s *session, run *v1.Run) (may rights, err error) {
	for method, ok := range map[string]*bool{"RunService/Cancel": &may.Cancel, "RunService/Submit": &may.Submit} {
		can, err := p.who.CanI(s.ctx, &v1.CanIRequest{Method: method, Herd: run.GetHerd()})
		if err != nil {
			return may, err
		}
		*ok = can.GetAllowed()
	}
	return may, nil
}

// viewOf is a run as a page shows it. Of slices that are not placed it asks why.
func (p *Pages) viewOf(ctx context.Context, run *v1.Run, may rights) (runView, error) {
	v := newRunView(run, may)
	if v.Over || !slices.ContainsFunc(v.Slices, func(s sliceRow) bool { return s.Node == "" }) {
		return v, nil
	}
	why, err := p.runs.Explain(ctx, &v1.ExplainRunRequest{Id: run.GetId()})
	if err != nil {
		return v, err
	}
	v.explain(why)
	return v, nil
}

// followRun sends a run's part of the page when it changes, until the run is over.
func (p *Pages) followRun(w http.ResponseWriter, r *http.Request, s *session) error {
	if !once(r) {
		w.Header().Set("Transfer-Encoding", "identity") // a chunk would take three writes instead of one
	}
	e := p.events(w)
	key := feedKey{run: r.PathValue("id")}
	allowed := func() error {
		run, err := p.runs.Get(s.ctx, &v1.GetRunRequest{Id: key.run})
		if err != nil {
			return err
		}
		key.may, err = p.rightsTo(s, run)
		return err
	}
	err, over := allowed(), false
	if err == nil {
		f, leave := p.feeds.join(key, func(f *feed) { p.feedRun(f, s, key) })
		defer leave()
		if over, err = p.watchFeed(e, s, f, once(r), allowed); !over && err != nil && s.ctx.Err() == nil && allowed() == nil {
			err = nil // it was in the name of somebody who may not see the run any more; the browser asks again
		}
	}
	p.end(e, err, over)
	return nil
}

// cancelRun ends a run. Its request id is made of the run's, so that a form that is sent twice is one request.
func (p *Pages) cancelRun(w http.ResponseWriter, r *http.Request, s *session) error {
	id := r.PathValue("id")
	if _, err := p.runs.Cancel(s.ctx, &v1.CancelRunRequest{Id: id, RequestId: "web-page-cancel-" + id}); err != nil {
		return err
	}
	http.Redirect(w, r, "/ui/runs/"+url.PathEscape(id), http.StatusSeeOther)
	return nil
}
