package overview

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

// QueueRequest asks for the runs that wait, those that have waited longest first.
func QueueRequest(limit int32) *v1.ListRunsRequest {
	return &v1.ListRunsRequest{State: "pending", Order: "submitted", Limit: limit}
}

// Queue shows why runs wait.
func Queue(runs []*v1.Run, now time.Time) Table {
	t := Table{
		Columns: []Column{{Title: "Run"}, {Title: "ID", Minor: true}, {Title: "Herd", Minor: true}, {Title: "Waiting", Number: true}, {Title: "Reason", Minor: true}},
		Empty:   "No run is waiting.",
	}
	for _, r := range runs {
		t.Rows = append(t.Rows, Row{ID: r.GetId(), Cells: []Cell{
			{Text: r.GetName()}, {Text: r.GetId()}, {Text: r.GetHerd()}, {Text: Duration(now.Sub(r.GetSubmitted().AsTime()))}, {Text: cmp.Or(r.GetReason(), "it is being placed")},
		}})
	}
	return t
}

// EventText says what happened to the object of an event.
func EventText(e *v1.Event) string {
	return strings.TrimSuffix(e.GetState()+", "+e.GetMessage(), ", ")
}

// Events shows events in the given order.
func Events(events []*v1.Event) Table {
	t := Table{Columns: []Column{{Title: "Object"}, {Title: "Time"}, {Title: "Herd"}, {Title: "By"}, {Title: "Event"}}, Empty: "There are no events."}
	for _, e := range events {
		t.Rows = append(t.Rows, Row{Cells: []Cell{
			{Text: e.GetKind() + " " + e.GetName()}, timeCell(e.GetTime()), {Text: e.GetHerd()}, {Text: e.GetPrincipal()}, {Text: EventText(e)},
		}})
	}
	return t
}

// Audit shows who changed what. It abbreviates digests.
func Audit(entries []*v1.AuditEntry) Table {
	t := Table{
		Columns: []Column{{Title: "Action"}, {Title: "Time", Minor: true}, {Title: "By", Minor: true}, {Title: "Outcome"}, {Title: "Details", Minor: true}},
		Empty:   "No entry matches.",
	}
	for _, e := range entries {
		var details []string
		for _, name := range slices.Sorted(maps.Keys(e.GetDetail())) {
			value := e.GetDetail()[name]
			if hex, ok := strings.CutPrefix(value, "sha256:"); ok && len(hex) == 64 {
				value = "sha256:" + hex[:12] + "…"
			}
			details = append(details, name+"="+value)
		}
		outcome := Cell{Text: e.GetOutcome(), Tone: Bad}
		if outcome.Text == "ok" {
			outcome.Tone = Good
		}
		t.Rows = append(t.Rows, Row{Cells: []Cell{{Text: e.GetAction()}, timeCell(e.GetTime()), {Text: e.GetPrincipal()}, outcome, {Text: strings.Join(details, ", ")}}})
	}
	return t
}
