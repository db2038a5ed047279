package annotations

import (
	"hash/crc32"
	"slices"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/annotation"
	"github.com/runink/runink/internal/errs"
)

// filter selects annotations. A zero field selects all.
type filter struct {
	herds []string // "" among them stands for every herd
	// masked are the herds whose annotations the caller gets, and selects, in their masked form.
	masked []string
	after  rowID
	terms
	subject *Subject
}

// terms are the parts of a filter that a caller gives.
type terms struct {
	id                      rowID
	run, typ, model, prompt string
	ref                     annotation.Ref
	since, until            time.Time
	least, below            *float64
}

func filterOf(herds []string, given *v1.AnnotationFilter) (f *filter, err error) {
	f = &filter{herds: herds}
	if given == nil {
		return f, nil
	}
	f.terms = terms{
		run: given.Run, typ: given.AnnotationType, model: given.SourceModel, prompt: given.PromptReference,
		ref: refOf(given.AnnotatedDataRef), least: given.MinConfidence, below: given.BelowConfidence,
	}
	for _, s := range []*string{&f.run, &f.typ, &f.model, &f.prompt, &f.ref.Dataset, &f.ref.Column, &f.ref.Record} {
		*s = withoutNUL(*s)
	}
	if !slices.Contains([]annotation.Kind{"", annotation.OnDataset, annotation.OnColumn, annotation.OnRecord, annotation.OnRun}, f.ref.Kind) {
		return nil, errs.E(errs.Invalid, "", "there is no kind %.80q", f.ref.Kind).WithField("kind").WithHint("the kinds are dataset, column, record and run")
	}
	if given.Since != nil {
		f.since = given.Since.AsTime().Truncate(time.Microsecond)
	}
	if given.Until != nil {
		f.until = given.Until.AsTime().Truncate(time.Microsecond)
	}
	if given.Id != "" {
		f.id, err = parseID("id", given.Id)
	}
	return f, err
}

func (f *filter) selectsAll() bool { return f.terms == terms{} }

func is[T comparable](wanted, value T) bool {
	var all T
	return wanted == all || wanted == value
}

func (f *filter) takesHerd(herd string) bool {
	return slices.Contains(f.herds, "") || slices.Contains(f.herds, herd)
}

func (f *filter) takesBatch(b *batch) bool {
	return f.takesHerd(b.Herd) && is(f.run, b.Run) && is(f.id.batch, b.ID) && b.ID >= f.after.batch
}

// takes judges a row of a batch that the filter takes.
func (f *filter) takes(r *row) bool {
	return r.id().follows(f.after) && is(f.id, r.id()) && is(f.typ, r.Type) && is(f.model, r.SourceModel) && is(f.prompt, r.Prompt) &&
		is(f.ref.Kind, r.Ref.Kind) && is(f.ref.Dataset, r.Ref.Dataset) && is(f.ref.Column, r.Ref.Column) && is(f.ref.Record, r.Ref.Record) &&
		!r.Time.Before(f.since) && (f.until.IsZero() || r.Time.Before(f.until)) &&
		(f.least == nil || r.Confidence != nil && *r.Confidence >= *f.least) &&
		(f.below == nil || r.Confidence != nil && *r.Confidence < *f.below) &&
		(f.subject == nil || f.subject.In(&r.Annotation))
}

// summary says what a batch may hold, so that most queries need not read it.
type summary struct {
	labels          []string // see labelsOf
	many            bool     // there are more than maxLabels, and labels is nil
	records         []uint32 // checksums of the keys of its records, with and without masks
	manyRecords     bool     // there are more than maxLabels, and records is nil
	first, last     time.Time
	lowest, highest float64 // of the confidences; lowest is above highest if there are none
}

const maxLabels = 64

func newSummary() *summary { return &summary{lowest: 2, highest: -1} }

// labelsOf returns the fields that most rows of a batch have in common. Each value begins with a letter for its field.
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
		if !s.many && !slices.Contains(s.labels, label) {
			s.labels = append(s.labels, label)
		}
	}
	if len(s.labels) > maxLabels {
		s.labels, s.many = nil, true
	}
	for _, record := range []string{r.Ref.Record, r.Masked.Record} {
		if sum := crc32.ChecksumIEEE([]byte(record)); !s.manyRecords && !slices.Contains(s.records, sum) {
			s.records = append(s.records, sum)
		}
	}
	if len(s.records) > maxLabels {
		s.records, s.manyRecords = nil, true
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

func (f *filter) mayTake(s *summary) bool {
	if f.ref.Record != "" && !s.manyRecords && !slices.Contains(s.records, crc32.ChecksumIEEE([]byte(f.ref.Record))) {
		return false
	}
	lacks := func(label string) bool { return !s.many && !slices.Contains(s.labels, label) }
	return !slices.ContainsFunc(f.labels(), lacks) && !s.last.Before(f.since) && (f.until.IsZero() || s.first.Before(f.until)) &&
		(f.least == nil || s.highest >= *f.least) && (f.below == nil || s.lowest < *f.below)
}

// summaryCache has the summaries of the embedded batches that were read to their end, by digest.
type summaryCache struct {
	mu sync.Mutex
	of map[string]*summary
}

const maxSummaries = 50_000

func (c *summaryCache) get(digest string) *summary {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.of[digest]
}

func (c *summaryCache) put(digest string, s *summary) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of == nil {
		c.of = map[string]*summary{}
	}
	if len(c.of) >= maxSummaries {
		for other := range c.of { // any one, so that a query of more batches still finds most of them
			delete(c.of, other)
			break
		}
	}
	c.of[digest] = s
}
