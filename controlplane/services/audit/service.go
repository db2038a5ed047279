// Package audit serves AuditService, which reads the audit log, and stores the reads of data in it.
package audit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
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
			v1.AuditService_List_FullMethodName:        {Allow: service.AtLeast(service.Operator)},
			v1.AuditService_RecordReads_FullMethodName: {Allow: []service.Role{service.Control}},
		},
		New:       func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
		Commands:  register,
		Restoring: func(backup *barn.Tx, current barn.View) { backup.ReplaceAll(current, readsPrefix) },
	}
}

type server struct {
	v1.UnimplementedAuditServiceServer
	h *service.Host
}

const (
	auditPrefix       = "/audit/"
	defaultAuditLimit = 100
)

// source is a table whose keys are log indexes.
type source struct {
	prefix  string
	entries func(index uint64, value barn.Value) ([]*v1.AuditEntry, error)
}

func indexKey(index uint64) string { return fmt.Sprintf("%016x", index) }

func (s source) key(index uint64) string { return s.prefix + indexKey(index) }

// bounds returns the range of the keys after an index.
func (s source) bounds(after uint64) (start, end string) {
	return s.key(after) + "\x00", s.prefix + "~"
}

// List implements AuditService. With newest_first, the response starts at the end of the log and also includes
// rejected requests from unauthenticated callers, which are not stored in the log.
func (a *server) List(ctx context.Context, req *v1.ListAuditRequest) (*v1.ListAuditResponse, error) {
	v, err := a.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	limit := cmp.Or(int(req.GetLimit()), defaultAuditLimit)
	filter := newFilter(v, req)
	pattern := actionPattern(req.GetAction())
	changes := source{auditPrefix, func(index uint64, value barn.Value) ([]*v1.AuditEntry, error) {
		if !bytes.Contains(value.Data, pattern) {
			return nil, nil
		}
		e, err := auditEntry(index, value)
		return []*v1.AuditEntry{e}, err
	}}
	out := &v1.ListAuditResponse{}
	for _, s := range []source{changes, {string(batches), batchEntries}} {
		page, err := s.page(v, filter, limit)
		if err != nil {
			return nil, err
		}
		out.Entries = append(out.Entries, page...)
	}
	if req.GetNewestFirst() {
		out.Entries = mergeNewest(out.Entries, slices.DeleteFunc(a.h.Rejections.Newest(req.GetAfter()), func(e *v1.AuditEntry) bool {
			return !filter.matches(e) || req.GetBefore() > 0 && e.GetIndex() >= req.GetBefore()
		}))
	} else {
		slices.SortStableFunc(out.Entries, func(x, y *v1.AuditEntry) int { return cmp.Compare(x.Index, y.Index) })
	}
	for limit < len(out.Entries) && out.Entries[limit].GetIndex() == out.Entries[limit-1].GetIndex() {
		limit++ // do not split entries with the same index across pages
	}
	out.Entries = out.Entries[:min(len(out.Entries), limit)]
	removedChanges, err := v.AuditRemovedTo()
	removedReads, _, readsErr := removedTo.Get(v, "")
	out.RemovedTo = max(removedChanges, removedReads)
	return out, cmp.Or(err, readsErr)
}

// page returns the first entries that match, in the requested order: at least limit of them, if there are as many.
func (s source) page(v barn.View, f *filter, limit int) (page []*v1.AuditEntry, err error) {
	collect := func(key string, value barn.Value) bool {
		var entries []*v1.AuditEntry
		index, parseErr := strconv.ParseUint(strings.TrimPrefix(key, s.prefix), 16, 64)
		if err = parseErr; err == nil {
			entries, err = s.entries(index, value)
		}
		for i := 0; i < len(entries) && err == nil; i++ {
			if entries[i].PrincipalName, err = f.nameOf(entries[i].Principal); f.matches(entries[i]) {
				page = append(page, entries[i])
			}
		}
		if err != nil {
			err = errs.E(errs.Corrupt, "read audit log", "%w", err).WithField(key)
		}
		return err == nil && len(page) < limit
	}
	if f.GetNewestFirst() {
		s.rangeReverse(v, f.GetAfter(), f.GetBefore(), collect)
	} else {
		start, end := s.bounds(f.GetAfter())
		v.RangeFrom(start, end, collect)
	}
	return page, err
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
func (s source) rangeReverse(v barn.View, after, before uint64, fn func(key string, val barn.Value) bool) {
	type record struct {
		key string
		val barn.Value
	}
	const chunkRecords = 256 // target number of records per chunk
	const maxChunkRecords = 4 * chunkRecords
	begin, last := s.bounds(after)
	var oldest string
	v.RangeFrom(begin, last, func(key string, _ barn.Value) bool {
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
	for to, width := end, uint64(chunkRecords); s.key(to) > oldest; {
		from := to - min(width, to)
		chunk = chunk[:0]
		v.RangeFrom(max(s.key(from), oldest), s.key(to), func(key string, val barn.Value) bool {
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

func auditEntry(index uint64, val barn.Value) (*v1.AuditEntry, error) {
	r, err := barn.ParseAudit(val.Data)
	if err != nil {
		return nil, err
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
