// Package audit serves AuditService, which reads the audit log.
package audit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// Service defines AuditService.
func Service() service.Definition {
	return service.Definition{
		Desc: &v1.AuditService_ServiceDesc,
		REST: v1.RegisterAuditServiceHandler,
		Rules: map[string]service.Rule{
			v1.AuditService_List_FullMethodName: {Allow: service.AtLeast(service.Operator)},
		},
		New: func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
	}
}

// server reads the audit log, which Barn writes.
type server struct {
	v1.UnimplementedAuditServiceServer
	h *service.Host
}

const (
	auditPrefix       = "/audit/"
	auditEnd          = "/audit0" // the first key behind all of them
	defaultAuditLimit = 100
)

// List implements AuditService. With newest_first the answer begins at the end of the log, and has
// strangers that were turned away, of whom the log has nothing.
func (a *server) List(ctx context.Context, req *v1.ListAuditRequest) (*v1.ListAuditResponse, error) {
	v, err := a.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	limit := int(req.GetLimit())
	if limit == 0 {
		limit = defaultAuditLimit
	}
	out := &v1.ListAuditResponse{}
	about := auditKind(req.GetAction())
	take := func(key string, val barn.Value) bool {
		if !bytes.Contains(val.Data, about) {
			return true
		}
		var e *v1.AuditEntry
		if e, err = auditEntry(key, val); err != nil {
			return false
		}
		if strings.HasPrefix(e.GetAction(), req.GetAction()) {
			out.Entries = append(out.Entries, e)
		}
		return len(out.Entries) < limit
	}
	if req.GetNewestFirst() {
		backwards(v, req.GetAfter(), req.GetBefore(), take)
	} else {
		start := auditPrefix
		if req.GetAfter() > 0 {
			start = barn.AuditKey(req.GetAfter()) + "\x00"
		}
		v.RangeFrom(start, auditEnd, take)
	}
	if err != nil {
		return nil, err
	}
	if req.GetNewestFirst() {
		away := slices.DeleteFunc(a.h.Away.Newest(req.GetAfter()), func(e *v1.AuditEntry) bool {
			return !strings.HasPrefix(e.GetAction(), req.GetAction()) || req.GetBefore() > 0 && e.GetIndex() >= req.GetBefore()
		})
		out.Entries = mergeNewest(out.Entries, away)
		for limit < len(out.Entries) && out.Entries[limit].GetIndex() == out.Entries[limit-1].GetIndex() {
			limit++ // the next page begins with another index
		}
		out.Entries = out.Entries[:min(len(out.Entries), limit)]
	}
	return out, nil
}

// auditKind is what the record of an action that begins so contains, so that others need not be
// decoded. Other records may contain it as well.
func auditKind(action string) []byte {
	quoted, err := json.Marshal(action)
	if action == "" || err != nil {
		return nil
	}
	return append([]byte(`"kind":`), bytes.TrimSuffix(quoted, []byte{'"'})...)
}

// backwards calls fn for the records with an index above after and below before, newest first, until fn returns
// false; before is 0 for all. A View is read forwards only, so it takes a piece of the log at a time. A piece is wider
// where few commands left a record.
func backwards(v barn.View, after, before uint64, fn func(key string, val barn.Value) bool) {
	type record struct {
		key string
		val barn.Value
	}
	const enough = 256 // records of a piece
	begin := auditPrefix
	if after > 0 {
		begin = barn.AuditKey(after) + "\x00"
	}
	var oldest string
	v.RangeFrom(begin, auditEnd, func(key string, _ barn.Value) bool {
		oldest = key
		return false
	})
	if oldest == "" {
		return
	}
	end := v.Index() + 1
	if before > 0 {
		end = min(end, before)
	}
	var piece []record
	for to, width := end, uint64(enough); barn.AuditKey(to) > oldest; {
		from := to - min(width, to)
		piece = piece[:0]
		v.RangeFrom(max(barn.AuditKey(from), oldest), barn.AuditKey(to), func(key string, val barn.Value) bool {
			piece = append(piece, record{key, val})
			return true
		})
		for _, r := range slices.Backward(piece) {
			if !fn(r.key, r.val) {
				return
			}
		}
		if len(piece) < enough {
			width *= 2
		}
		to = from
	}
}

func auditEntry(key string, val barn.Value) (*v1.AuditEntry, error) {
	const op = "read audit log"
	index, err := strconv.ParseUint(strings.TrimPrefix(key, auditPrefix), 16, 64)
	if err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err).WithField(key)
	}
	r, err := barn.ParseAudit(val.Data)
	if err != nil {
		return nil, errs.E(errs.Corrupt, op, "%w", err).WithField(key)
	}
	e := &v1.AuditEntry{
		Index: index, Time: timestamppb.New(r.Time), Principal: r.Principal, Action: r.Kind,
		Outcome: r.Outcome, RequestId: r.RequestID, Detail: r.Detail,
	}
	if r.Reason != "" {
		if e.Detail == nil {
			e.Detail = map[string]string{}
		}
		e.Detail["reason"] = r.Reason
	}
	return e, nil
}

// mergeNewest joins two lists of audit entries that are sorted by index, newest first.
func mergeNewest(a, b []*v1.AuditEntry) []*v1.AuditEntry {
	out := slices.Concat(a, b)
	slices.SortStableFunc(out, func(x, y *v1.AuditEntry) int {
		return cmp.Or(cmp.Compare(y.Index, x.Index), y.Time.AsTime().Compare(x.Time.AsTime()))
	})
	return out
}
