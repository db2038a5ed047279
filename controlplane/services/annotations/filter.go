package annotations

import (
	"hash/crc32"
	"slices"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// filter selects annotations. A field with the zero value matches everything.
type filter struct {
	herds []string // an empty string in the list matches every herd
	// masked lists the herds whose annotations are masked for this caller. The filter is matched against the masked
	// values.
	masked []string
	after  rowID
	criteria
	subject *Subject
}

// criteria holds the parts of a filter that come from the request.
type criteria struct {
	id                             rowID
	run, typ, model, prompt        string
	ref                            annotation.Ref
	since, until                   time.Time
	minConfidence, belowConfidence *float64
}

func newFilter(herds []string, req *v1.AnnotationFilter) (f *filter, err error) {
	f = &filter{herds: herds}
	if req == nil {
		return f, nil
	}
	f.criteria = criteria{
		run: req.Run, typ: req.AnnotationType, model: req.SourceModel, prompt: req.PromptReference,
		ref: refOf(req.AnnotatedDataRef), minConfidence: req.MinConfidence, belowConfidence: req.BelowConfidence,
	}
	for _, s := range []*string{&f.run, &f.typ, &f.model, &f.prompt, &f.ref.Dataset, &f.ref.Column, &f.ref.Record} {
		*s = withoutNUL(*s)
	}
	if !slices.Contains([]annotation.Kind{"", annotation.OnDataset, annotation.OnColumn, annotation.OnRecord, annotation.OnRun}, f.ref.Kind) {
		return nil, errs.E(errs.Invalid, "", "unknown kind %.80q", f.ref.Kind).WithField("kind").WithHint("use dataset, column, record or run")
	}
	if req.Since != nil {
		f.since = req.Since.AsTime().Truncate(time.Microsecond)
	}
	if req.Until != nil {
		f.until = req.Until.AsTime().Truncate(time.Microsecond)
	}
	if req.Id != "" {
		f.id, err = parseID("id", req.Id)
	}
	return f, err
}

func (f *filter) selectsAll() bool { return f.criteria == criteria{} }

func matchField[T comparable](wanted, value T) bool {
	var zero T
	return wanted == zero || wanted == value
}

func (f *filter) matchesHerd(herd string) bool {
	return slices.Contains(f.herds, "") || slices.Contains(f.herds, herd)
}

func (f *filter) matchesBatch(b *batch) bool {
	return f.matchesHerd(b.Herd) && matchField(f.run, b.Run) && matchField(f.id.batch, b.ID) && b.ID >= f.after.batch
}

// matchesRow reports whether a row matches. The caller must already have checked the row's batch with matchesBatch.
func (f *filter) matchesRow(r *row) bool {
	return r.id().isAfter(f.after) && matchField(f.id, r.id()) && matchField(f.typ, r.Type) && matchField(f.model, r.SourceModel) && matchField(f.prompt, r.Prompt) &&
		matchField(f.ref.Kind, r.Ref.Kind) && matchField(f.ref.Dataset, r.Ref.Dataset) && matchField(f.ref.Column, r.Ref.Column) && matchField(f.ref.Record, r.Ref.Record) &&
		!r.Time.Before(f.since) && (f.until.IsZero() || r.Time.Before(f.until)) &&
		(f.minConfidence == nil || r.Confidence != nil && *r.Confidence >= *f.minConfidence) &&
		(f.belowConfidence == nil || r.Confidence != nil && *r.Confidence < *f.belowConfidence) &&
		(f.subject == nil || f.subject.Matches(&r.Annotation))
}

// summary describes the values that a batch may contain, so that most queries can skip the batch without reading it.
type summary struct {
	labels          []string // see labelsOf
	labelsOverflow  bool     // the batch has more than maxLabels labels; labels is nil
	records         []uint32 // checksums of the record keys, both masked and unmasked
	recordsOverflow bool     // the batch has more than maxLabels record keys; records is nil
	first, last     time.Time
	lowest, highest float64 // range of confidence scores; lowest > highest if there are none
}

const maxLabels = 64

func newSummary() *summary { return &summary{lowest: 2, highest: -1} }

// labelsOf returns the values of the fields that are usually the same for most rows of a batch. Each value is
// prefixed with a letter that identifies its field.
func labelsOf(typ, model, prompt string, ref annotation.Ref) (labels []string) {
	for i, value := range [...]string{typ, model, prompt, string(ref.Kind), ref.Dataset, ref.Column} {
		if value != "" {
			labels = append(labels, "tmpkdc"[i:i+1]+value)
		}
	}
	return labels
}

func (f *filter) labels() []string { return labelsOf(f.typ, f.model, f.prompt, f.ref) }

func (s *summary) add(r *row) {
	for _, label := range labelsOf(r.Type, r.SourceModel, r.Prompt, r.Ref) {
		if !s.labelsOverflow && !slices.Contains(s.labels, label) {
			s.labels = append(s.labels, label)
		}
	}
	if len(s.labels) > maxLabels {
		s.labels, s.labelsOverflow = nil, true
	}
	for _, record := range []string{r.Ref.Record, r.Masked.Record} {
		if sum := crc32.ChecksumIEEE([]byte(record)); !s.recordsOverflow && !slices.Contains(s.records, sum) {
			s.records = append(s.records, sum)
		}
	}
	if len(s.records) > maxLabels {
		s.records, s.recordsOverflow = nil, true
	}
	if s.first.IsZero() || r.Time.Before(s.first) {
		s.first = r.Time
	}
	if r.Time.After(s.last) {
		s.last = r.Time
	}
	if r.Confidence != nil {
		s.lowest, s.highest = min(s.lowest, *r.Confidence), max(s.highest, *r.Confidence)
	}
}

func (f *filter) mayMatch(s *summary) bool {
	if f.ref.Record != "" && !s.recordsOverflow && !slices.Contains(s.records, crc32.ChecksumIEEE([]byte(f.ref.Record))) {
		return false
	}
	isMissing := func(label string) bool { return !s.labelsOverflow && !slices.Contains(s.labels, label) }
	return !slices.ContainsFunc(f.labels(), isMissing) && !s.last.Before(f.since) && (f.until.IsZero() || s.first.Before(f.until)) &&
		(f.minConfidence == nil || s.highest >= *f.minConfidence) && (f.belowConfidence == nil || s.lowest < *f.belowConfidence)
}

// summaryCache caches, by digest, the summaries of the embedded batches that have been read completely.
type summaryCache struct {
	mu       sync.Mutex
	byDigest map[string]*summary
}

const maxSummaries = 50_000

func (c *summaryCache) get(digest string) *summary {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byDigest[digest]
}

func (c *summaryCache) put(digest string, s *summary) {
	c.mu.Lock()
	defer c.mu.Unlock()
	mapsx.Init(&c.byDigest)
	if len(c.byDigest) >= maxSummaries {
		for victim := range c.byDigest { // evict one arbitrary entry, so that a scan larger than the cache still gets mostly hits
			delete(c.byDigest, victim)
			break
		}
	}
	c.byDigest[digest] = s
}
