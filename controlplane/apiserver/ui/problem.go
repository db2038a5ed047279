package ui

import (
	"errors"
	"net/http"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	"github.com/runink/runink/controlplane/apiserver/rest"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

// problem is an error prepared for display.
type problem struct{ Message, Hint string }

func problemOf(err error) *problem {
	out := &problem{Message: err.Error(), Hint: errs.HintOf(err)}
	// Omit the operation, such as "get run", because it is obvious from the page.
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Err != nil {
		out.Message = e.Err.Error()
	}
	return out
}

func statusOf(err error) int { return rest.Status(errs.KindOf(err)) }

// rpcError converts an RPC's status to an error with a kind and a hint.
func rpcError(method string, err error) error { return apiclient.FromStatus(method, err) }

// fail shows an error page. s is nil if the request is not known to come from a logged-in user.
func (p *Pages) fail(w http.ResponseWriter, s *session, err error) {
	title := map[errs.Kind]string{
		errs.NotFound: "Not found", errs.Denied: "Not allowed", errs.Unavailable: "The control plane is not responding",
	}[errs.KindOf(err)]
	if title == "" {
		title = "Something went wrong"
	}
	if errs.KindOf(err) == errs.Internal {
		p.o.Log.Error("web UI request failed", "err", err)
	}
	p.show(w, statusOf(err), s.frame(title),
		h.H1(g.Text(title)),
		h.Div(h.Class("note failed"), problemDetails(problemOf(err))),
		h.P(textLink("/ui/", "List of runs")))
}
