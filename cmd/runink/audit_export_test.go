package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// shrinkingAuditLog has the entries 1 to 2,500. Its responses report the given values of removed_to in turn.
type shrinkingAuditLog struct {
	v1.AuditServiceClient
	removedTo []uint64
}

func (l *shrinkingAuditLog) List(_ context.Context, req *v1.ListAuditRequest, _ ...grpc.CallOption) (*v1.ListAuditResponse, error) {
	page := &v1.ListAuditResponse{RemovedTo: l.removedTo[0]}
	l.removedTo = l.removedTo[1:]
	for index := req.After + 1; index <= min(req.After+uint64(req.Limit), 2500); index++ {
		page.Entries = append(page.Entries, &v1.AuditEntry{Index: index})
	}
	return page, nil
}

func TestAuditExportReportsGaps(t *testing.T) {
	for name, c := range map[string]struct {
		after     uint64
		removedTo []uint64
		lines     int
		err       error
	}{
		"a first export with held entries": {0, []uint64{1500, 1500, 1500}, 2500, nil},
		"a later export":                   {2000, []uint64{2000}, 500, nil},
		"a late export":                    {2000, []uint64{2001}, 0, errs.Conflict},
		"overtaken by retention":           {0, []uint64{0, 1001}, 1000, errs.Conflict},
	} {
		var out strings.Builder
		err := exportAudit(t.Context(), &shrinkingAuditLog{removedTo: c.removedTo}, c.after, false, &out)
		if lines := strings.Count(out.String(), "\n"); lines != c.lines || !errors.Is(err, c.err) {
			t.Errorf("%s: got %d lines and %v, want %d and %v", name, lines, err, c.lines, c.err)
		}
	}
}
