package overview

import (
	"cmp"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/mapsx"
)

// QueueRequest returns a request for the pending runs, oldest first.
func QueueRequest(limit int32) *v1.ListRunsRequest {
	return &v1.ListRunsRequest{State: "pending", Order: "submitted", Limit: limit}
}

// Queue returns a table of pending runs and the reasons why they are waiting.
func Queue(runs []*v1.Run, now time.Time) Table {
	t := Table{
		Columns: []Column{{Title: "Run"}, {Title: "ID", Minor: true}, {Title: "Herd", Minor: true}, {Title: "Waiting", Number: true}, {Title: "Reason", Minor: true}},
		Empty:   "No runs are waiting.",
	}
	for _, r := range runs {
		t.Rows = append(t.Rows, Row{ID: r.GetId(), Cells: []Cell{
			{Text: r.GetName()}, {Text: r.GetId()}, {Text: r.GetHerd()}, {Text: Duration(now.Sub(r.GetSubmitted().AsTime()))}, {Text: cmp.Or(r.GetReason(), "placement is in progress")},
		}})
	}
	return t
}

// EventText describes what happened to the object of an event.
func EventText(e *v1.Event) string {
	return strings.TrimSuffix(e.GetState()+", "+e.GetMessage(), ", ")
}

// Events returns a table of events, in the given order.
func Events(events []*v1.Event) Table {
	t := Table{Columns: []Column{{Title: "Object"}, {Title: "Time"}, {Title: "Herd"}, {Title: "By"}, {Title: "Event"}}, Empty: "There are no events."}
	for _, e := range events {
		t.Rows = append(t.Rows, Row{Cells: []Cell{
			{Text: e.GetKind() + " " + e.GetName()}, timeCell(e.GetTime()), {Text: e.GetHerd()}, {Text: e.GetPrincipal()}, {Text: EventText(e)},
		}})
	}
	return t
}

// Audit returns a table of audit entries, with digests abbreviated.
func Audit(entries []*v1.AuditEntry) Table {
	t := Table{
		Columns: []Column{{Title: "Action"}, {Title: "Time", Minor: true}, {Title: "By", Minor: true}, {Title: "Outcome"}, {Title: "Details", Minor: true}},
		Empty:   "No entries match.",
	}
	for _, e := range entries {
		var details []string
		for name, value := range mapsx.Sorted(e.GetDetail()) {
			if hex, ok := strings.CutPrefix(value, "sha256:"); ok && len(hex) == 64 {
				value = "sha256:" + hex[:12] + "…"
			}
			details = append(details, name+"="+value)
		}
		outcome := Cell{Text: e.GetOutcome(), Tone: Bad}
		if outcome.Text == "ok" {
			outcome.Tone = Good
		}
		t.Rows = append(t.Rows, Row{Cells: []Cell{{Text: e.GetAction()}, timeCell(e.GetTime()), {Text: PrincipalOf(e)}, outcome, {Text: strings.Join(details, ", ")}}})
	}
	return t
}

// PrincipalOf returns the principal of an audit entry, with the name of its API key.
func PrincipalOf(e *v1.AuditEntry) string {
	if e.GetPrincipalName() == "" {
		return e.GetPrincipal()
	}
	return e.GetPrincipal() + " (" + e.GetPrincipalName() + ")"
}
