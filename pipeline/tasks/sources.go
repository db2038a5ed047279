package tasks

import (
	"context"
	"errors"
	"io"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
)

// Only the processes of a source's own slice have its files, secrets and outbound connections. Other processes read
// it through the slice's home, for two purposes: the coordinator divides it, and a task that rejects a row of a
// columnar file puts the complete record in the dead letter.

// Listing is the result of listing a source. Either Splits or Failure is set.
type Listing struct {
	Splits  files.SplitList `json:",omitempty"`
	Failure *Failure        `json:",omitempty"`
}

// SourceRange is a byte range of a split.
type SourceRange struct {
	Source       string
	Split        files.Split
	From, Length int64
}

// listedSource is a source of a home's slice, and the names of its splits.
type listedSource struct {
	files.Source
	splits []files.Split
	names  map[string]bool
}

// listed lists one of the worker's own sources. All callers get the same listing.
func (w *Worker) listed(ctx context.Context, name string) (*listedSource, error) {
	w.listMu.Lock()
	defer w.listMu.Unlock()
	if l := w.listings[name]; l != nil {
		return l, nil
	}
	l := &listedSource{Source: w.cfg.Job.Inputs[name], names: map[string]bool{}}
	if _, foreign := l.Source.(*foreignSource); foreign || l.Source == nil {
		return nil, errs.E(errs.Invalid, "list source", "slice %s has no source %q", w.cfg.Job.Slice, name)
	}
	var err error
	if l.splits, err = l.Splits(ctx); err != nil {
		return nil, err
	}
	for _, split := range l.splits {
		l.names[split.Name] = true
	}
	w.listings[name] = l
	return l, nil
}

// Splits implements Client.
func (w *Worker) Splits(ctx context.Context, source string) (*Listing, error) {
	l, err := w.listed(ctx, source)
	if err != nil {
		return &Listing{Failure: failureOf(err, nil)}, nil
	}
	return &Listing{Splits: l.splits}, nil
}

// ReadSource implements Client. It reads only listed splits, so the caller gains no other use of the source's secret.
func (w *Worker) ReadSource(ctx context.Context, r *SourceRange) (io.ReadCloser, error) {
	const op = "read source"
	l, err := w.listed(ctx, r.Source)
	if err != nil {
		return nil, err
	}
	if !l.names[r.Split.Name] || !r.Split.Seekable {
		return nil, errs.E(errs.Invalid, op, "source %s has no split %q that can be read again", r.Source, r.Split.Name)
	}
	if src, ok := l.Source.(files.RangeSource); ok {
		return src.Range(ctx, r.Split, r.From, r.Length)
	}
	r.Split.From, r.Split.To = 0, 0
	rd, err := l.Open(ctx, r.Split, r.From)
	if err != nil {
		return nil, err
	}
	if file, ok := rd.(files.RandomAccess); ok && file.Size() != r.Split.Size {
		return nil, errors.Join(errs.E(errs.Conflict, op, "the file has changed since it was listed"), rd.Close())
	}
	return struct {
		io.Reader
		io.Closer
	}{io.LimitReader(rd, r.Length), rd}, nil
}

// addForeignSources adds the sources of the other slices to the worker's job.
func (w *Worker) addForeignSources() {
	job := &w.cfg.Job
	for _, sl := range job.Plan.Slices {
		_, ok := w.cfg.Homes[sl.Name]
		for _, name := range sl.Blocks {
			if ok && sl.Name != job.Slice && job.Plan.Find(name).Kind == plan.KindSource {
				job.Inputs[name] = &foreignSource{name: name, home: func() Client { return w.client(w.currentTerm().Homes[sl.Name]) }}
			}
		}
	}
}

// foreignSource is a source of another slice. It implements files.RangeSource.
type foreignSource struct {
	name string
	home func() Client

	mu      sync.Mutex
	listing *Listing
}

func (s *foreignSource) Splits(ctx context.Context) (_ []files.Split, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.listing == nil {
		if s.listing, err = s.home().Splits(ctx, s.name); err != nil {
			s.listing = nil
			return nil, errs.E(errs.Unavailable, "list source", "%w", err)
		}
	}
	if f := s.listing.Failure; f != nil {
		return nil, f.err("")
	}
	return append([]files.Split(nil), s.listing.Splits...), nil
}

func (s *foreignSource) Range(ctx context.Context, split files.Split, from, length int64) (io.ReadCloser, error) {
	r, err := s.home().ReadSource(ctx, &SourceRange{s.name, split, from, length})
	if err != nil {
		return nil, errs.E(errs.Unavailable, "read source", "%w", err)
	}
	return r, nil
}

func (s *foreignSource) Open(ctx context.Context, split files.Split, position int64) (files.Reader, error) {
	r, err := s.Range(ctx, split, position, split.Size-position)
	if err != nil {
		return nil, err
	}
	return probeReader{r}, nil
}

// probeReader is a files.Reader that is used only to recognize a file's format. The tasks that read its rows verify it.
type probeReader struct{ io.ReadCloser }

func (probeReader) Verify() error { return nil }
