package ui

import (
	"cmp"
	"net/http"
	"strconv"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	g "maragu.dev/gomponents"
	h "maragu.dev/gomponents/html"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/overview"
)

// showAudit shows the audit log, newest entry first.
func (p *Pages) showAudit(w http.ResponseWriter, r *http.Request, s *session) error {
	view := viewURLOf(r)
	before, err := strconv.ParseUint(cmp.Or(view.Get("after"), "0"), 10, 64)
	if err != nil {
		return errs.E(errs.Invalid, "", "invalid entry number %q", view.Get("after")).WithHint("open the log at /ui/audit")
	}
	req := &v1.ListAuditRequest{NewestFirst: true, Limit: pageSize, Action: view.Get("action"), Principal: view.Get("by"), Object: view.Get("object"), Before: before}
	if req.Since, err = auditDay(view.Get("from"), 0); err != nil {
		return err
	}
	if req.Until, err = auditDay(view.Get("to"), 1); err != nil {
		return err
	}
	list, err := p.audit.List(s.ctx, req)
	if err != nil {
		return err
	}
	entries, lastKey := list.GetEntries(), ""
	if len(entries) >= pageSize {
		lastKey = strconv.FormatUint(entries[len(entries)-1].GetIndex(), 10)
	}
	filter := view.filter(view.field("Action begins with", "action"), view.field("By", "by"), view.field("Object", "object"),
		view.field("From (YYYY-MM-DD, UTC)", "from"), view.field("To", "to"))
	p.show(w, http.StatusOK, s.frame("Audit log"), h.H1(g.Text("Audit log")), filter,
		overviewTable{Table: overview.Audit(entries)}.html(), view.pagination(lastKey))
	return nil
}

// auditDay returns the start of a date plus a number of days, or nil if the date is empty.
func auditDay(date string, days int) (*timestamppb.Timestamp, error) {
	if date == "" {
		return nil, nil
	}
	day, err := time.Parse(time.DateOnly, date)
	if err != nil {
		return nil, errs.E(errs.Invalid, "", "%.40q is not a date", date).WithHint("write it as 2026-11-22")
	}
	return timestamppb.New(day.AddDate(0, 0, days)), nil
}
