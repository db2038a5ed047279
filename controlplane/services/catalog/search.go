package catalog

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"sync"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

const (
	opSearch     = "search the catalog"
	defaultLimit = 50
	maxWords     = 32
)

// syncedIndex is the leader's search index, kept in sync with Barn. It is safe for concurrent use.
type syncedIndex struct {
	mu      sync.Mutex
	index   *index
	watcher *barn.Watcher
}

// withIndex brings the index up to date and then calls fn with it.
func (k *syncedIndex) withIndex(ctx context.Context, b *barn.Barn, fn func(*index)) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	var err error
	if k.index != nil {
		err = k.applyEvents()
	}
	if k.index == nil || errors.Is(err, barn.ErrCompacted) || k.index.needsRebuild() {
		err = k.build(ctx, b)
	}
	if err != nil {
		k.index = nil
		return err
	}
	fn(k.index)
	return nil
}

func (k *syncedIndex) drop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.index = nil
}

func (k *syncedIndex) build(ctx context.Context, b *barn.Barn) error {
	v, err := b.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	if k.watcher, err = b.Watch(ctx, string(entries), v.Cursor()); err != nil {
		return err
	}
	k.index = newIndex()
	v.Range(string(entries), func(key string, value barn.Value) bool {
		err = k.put(key, value.Data)
		return err == nil
	})
	return err
}

func (k *syncedIndex) applyEvents() error {
	for {
		events, _, err := k.watcher.Poll()
		if err != nil || len(events) == 0 {
			return err
		}
		for _, e := range events {
			if e.Deleted {
				k.index.delete(e.Key[len(entries):])
			} else if err := k.put(e.Key, e.Value.Data); err != nil {
				return err
			}
		}
	}
}

func (k *syncedIndex) put(key string, data []byte) error {
	var e entry
	if err := json.Unmarshal(data, &e); err != nil {
		return errs.E(errs.Corrupt, opSearch, "%w", err).WithField(key)
	}
	k.index.put(key[len(entries):], &e)
	return nil
}

// Search implements CatalogService.
func (s *Server) Search(ctx context.Context, req *v1.SearchCatalogRequest) (*v1.SearchCatalogResponse, error) {
	query := slices.Compact(slices.Sorted(wordsOf(req.GetQuery())))
	if len(query) > maxWords {
		return nil, errs.E(errs.Invalid, opSearch, "the query has %d words; the limit is %d", len(query), maxWords).WithField("query").WithHint("use fewer words")
	}
	v, err := s.FreshView(ctx)
	if err != nil {
		return nil, err
	}
	if len(query) == 0 && strings.TrimSpace(req.GetQuery()) != "" { // the query is only punctuation, which cannot match any word
		return &v1.SearchCatalogResponse{}, nil
	}
	var keys []string
	var total int
	offset := int(req.GetOffset())
	if err := s.index.withIndex(ctx, s.host.Barn, func(x *index) {
		keys, total = x.search(req, query, service.CallerOf(ctx).InHerd, offset+cmp.Or(int(req.GetLimit()), defaultLimit))
	}); err != nil {
		return nil, err
	}
	out := &v1.SearchCatalogResponse{Total: int32(total)}
	for _, key := range keys[min(offset, len(keys)):] {
		e, ok, err := entries.Get(v, key)
		if err != nil {
			return nil, err
		}
		if ok { // the index may be newer than the view
			d := e.summary()
			d.MatchedColumns = e.matchedColumns(query)
			out.Datasets = append(out.Datasets, d)
		}
	}
	if req.GetLastRun() {
		s.addLastRuns(ctx, v, out.Datasets...)
	}
	return out, nil
}

func (e *entry) matchedColumns(query []string) (names []string) {
	for _, f := range e.Current.Fields {
		m := e.Metadata.Columns[f.Name]
		text := strings.ToLower(strings.Join(slices.Concat([]string{f.Name, cmp.Or(m.Description, f.Doc), f.PII}, m.Tags, m.Terms), " "))
		if slices.ContainsFunc(query, func(word string) bool { return strings.Contains(text, word) }) {
			names = append(names, f.Name)
		}
	}
	return names
}
