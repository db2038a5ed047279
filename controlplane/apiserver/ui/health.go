package ui

import (
	"net/http"
	"strings"

	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/slicesx"
)

// serveHealth serves the health page even without a leader, which is needed to look up the user's name. The RPC of
// the page still authenticates the user.
func (p *Pages) serveHealth(w http.ResponseWriter, r *http.Request) {
	_, err := p.session(r)
	cookie, cookieErr := r.Cookie(sessionCookie)
	if cookieErr != nil || !errs.IsTransient(err) {
		p.requireLogin(p.showHealth)(w, r)
	} else if err := p.showHealth(w, r, &session{ctx: withToken(r.Context(), cookie.Value)}); err != nil {
		p.fail(w, nil, err)
	}
}

func (p *Pages) showHealth(w http.ResponseWriter, r *http.Request, s *session) error {
	view := viewURLOf(r)
	offset, err := view.offset()
	if err != nil {
		return err
	}
	report, err := p.health.Check(s.ctx, &v1.CheckHealthRequest{})
	if err != nil {
		return err
	}
	offset = clampOffset(offset, len(report.Problems))
	p.show(w, http.StatusOK, s.frame("Health"), h.H1(g.Text("Health")), refreshed("health",
		g.If(len(report.Problems) == 0, h.P(g.Text("No check has found a problem."))),
		g.Map(pageAt(report.Problems, offset), healthNote), view.numberedPagination(offset, len(report.Problems)),
		mutedText("Checked: "+strings.Join(report.Checks, ", ")+". `runink doctor` and the alerts show the same results.")), connectionStatus())
	return nil
}

func healthNote(p *v1.HealthProblem) g.Node {
	class := "note pending"
	if p.Severity == health.Critical {
		class = "note failed"
	}
	return h.Div(h.Class(class), h.P(h.Strong(g.Textf("%s (%s): ", p.Check, p.Severity)), withCode(p.Reason)), nextStep(health.NextStep(p)))
}

// healthSummary shows an operator the most severe problems of a node, or of the cluster if node is empty. It omits
// the problems that the pages take from the nodes' records, with health.OfNode.
func (p *Pages) healthSummary(s *session, node string) g.Node {
	const maxNotes = 3
	if s.who.GetRole() != "operator" {
		return nil
	}
	report := p.o.RecentHealth(s.ctx)
	if report == nil {
		return h.P(textLink("/ui/health", "The health checks have no result yet"))
	}
	problems := slicesx.Without(report.Problems, func(x *v1.HealthProblem) bool {
		return node != "" && x.Node != node || health.IsOfNode(x)
	})
	return g.Group{
		g.Map(problems[:min(len(problems), maxNotes)], healthNote),
		g.If(len(problems) > maxNotes, h.P(textLink("/ui/health", "Show all problems"))),
	}
}
