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
	"github.com/runink/runink/internal/mapsx"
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
	auditEnd          = "/audit0" // first key after the audit log
	defaultAuditLimit = 100
)

// List implements AuditService. With newest_first, the response starts at the end of the log and also includes
// rejected requests from unauthenticated callers, which are not stored in the log.
func (a *server) List(ctx context.Context, req *v1.ListAuditRequest) (*v1.ListAuditResponse, error) {
	v, err := a.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	limit := cmp.Or(int(req.GetLimit()), defaultAuditLimit)
	out := &v1.ListAuditResponse{}
	pattern := actionPattern(req.GetAction())
	collect := func(key string, val barn.Value) bool {
		if !bytes.Contains(val.Data, pattern) {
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
		rangeReverse(v, req.GetAfter(), req.GetBefore(), collect)
	} else {
		start := auditPrefix
		if req.GetAfter() > 0 {
			start = barn.AuditKey(req.GetAfter()) + "\x00"
		}
		v.RangeFrom(start, auditEnd, collect)
	}
	if err != nil {
		return nil, err
	}
	if req.GetNewestFirst() {
		rejected := slices.DeleteFunc(a.h.Rejections.Newest(req.GetAfter()), func(e *v1.AuditEntry) bool {
			return !strings.HasPrefix(e.GetAction(), req.GetAction()) || req.GetBefore() > 0 && e.GetIndex() >= req.GetBefore()
		})
		out.Entries = mergeNewest(out.Entries, rejected)
		for limit < len(out.Entries) && out.Entries[limit].GetIndex() == out.Entries[limit-1].GetIndex() {
			limit++ // do not split entries with the same index across pages
		}
		out.Entries = out.Entries[:min(len(out.Entries), limit)]
	}
	return out, nil
}

// actionPattern returns a byte sequence for skipping most audit records without decoding them. If a record's action
// starts with the given prefix, the record contains the sequence. False positives are possible.
func actionPattern(action string) []byte {
	quoted, err := json.Marshal(action)
	if action == "" || err != nil {
		return nil
	}
	return append([]byte(`"kind":`), bytes.TrimSuffix(quoted, []byte{'"'})...)
}

// rangeReverse calls fn, newest first, for the records whose index is greater than after and less than before, until
// fn returns false. If before is 0, there is no upper limit. A View can only be iterated forwards, so the log is
// read in chunks. If a chunk contains few audit records, the next chunk covers twice as many log indexes.
func rangeReverse(v barn.View, after, before uint64, fn func(key string, val barn.Value) bool) {
	type record struct {
		key string
		val barn.Value
	}
	const chunkRecords = 256 // target number of records per chunk
	const maxChunkRecords = 4 * chunkRecords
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
	var chunk []record
	for to, width := end, uint64(chunkRecords); barn.AuditKey(to) > oldest; {
		from := to - min(width, to)
		chunk = chunk[:0]
		v.RangeFrom(max(barn.AuditKey(from), oldest), barn.AuditKey(to), func(key string, val barn.Value) bool {
			chunk = append(chunk, record{key, val})
			return len(chunk) <= maxChunkRecords
		})
		if len(chunk) > maxChunkRecords { // The width has grown over the indexes that a recovery skipped.
			width /= 2
			continue
		}
		for _, r := range slices.Backward(chunk) {
			if !fn(r.key, r.val) {
				return
			}
		}
		if len(chunk) < chunkRecords {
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
		mapsx.Set(&e.Detail, "reason", r.Reason)
	}
	return e, nil
}

// mergeNewest merges two lists of audit entries into one list that is sorted by index, newest first.
func mergeNewest(a, b []*v1.AuditEntry) []*v1.AuditEntry {
	out := slices.Concat(a, b)
	slices.SortStableFunc(out, func(x, y *v1.AuditEntry) int {
		return cmp.Or(cmp.Compare(y.Index, x.Index), y.Time.AsTime().Compare(x.Time.AsTime()))
	})
	return out
}
