package compile

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/pipeline/lang"
)

type inferenceLookupKey struct{}

// InferredSourcesLookup returns the plan.Stream.InferredSources of a pipeline's last run. herd is empty if the pipeline does
// not specify a herd.
type InferredSourcesLookup func(herd, pipeline string) (map[string]plan.InferredSource, error)

// WithInferredSources returns a context in which followed sources keep the format and columns that an earlier compilation
// inferred, unless their arguments have changed. The resulting plan includes plan.Stream.InferredSources for the
// next compilation.
func WithInferredSources(ctx context.Context, lookup InferredSourcesLookup) context.Context {
	return context.WithValue(ctx, inferenceLookupKey{}, lookup)
}

// argsFingerprint returns a canonical string of the source arguments that can affect its columns.
func argsFingerprint(b *graph.Block) string {
	var args []string
	for _, a := range b.AST.Head.Args {
		text := a.Key + "=" + strconv.Quote(a.Value.Text)
		for _, v := range a.Value.List {
			text += strconv.Quote(v.Text)
		}
		if !slices.Contains([]string{"name", "on_error", "max_rejected", "collation"}, a.Key) {
			args = append(args, text)
		}
	}
	slices.Sort(args)
	return strings.Join(args, " ")
}

// previousInference returns the format and columns that a source had in the last run, or when its external table was defined. It
// returns the zero value if the source must be sampled.
func (s *scenario) previousInference(b *graph.Block) plan.InferredSource {
	if known := s.inspectionOf(b); known != nil {
		return known.Source
	}
	if inferred := s.previousSource(b); inferred.Arguments == argsFingerprint(b) {
		return inferred
	}
	return plan.InferredSource{}
}

// previousSource returns what the last run recorded about the source with the name of b.
func (s *scenario) previousSource(b *graph.Block) plan.InferredSource {
	if lookup, ok := s.ctx.Value(inferenceLookupKey{}).(InferredSourcesLookup); ok && s.previousSources == nil && b.IsStreaming() {
		inferred, err := lookup(s.herd, s.name)
		if err != nil {
			s.unavailable = true
			s.Diags.Add(lang.CodeContract, b.AST.Head.Pos, b.Width(), "cannot load the columns that source %q had in its last run: %v", b.Name, err).
				WithHint("%s", cmp.Or(errs.HintOf(err), "try again"))
		}
		s.previousSources = map[string]plan.InferredSource{}
		maps.Copy(s.previousSources, inferred)
	}
	return s.previousSources[b.Name]
}

// recordInference updates a source's entry in plan.Stream.InferredSources, which the next compilation reuses.
func (s *scenario) recordInference(b *graph.Block, update func(*plan.InferredSource)) {
	if s.Stream == nil || !b.IsStreaming() || s.ctx.Value(inferenceLookupKey{}) == nil {
		return
	}
	mapsx.Init(&s.Stream.InferredSources)
	inferred := s.Stream.InferredSources[b.Name]
	inferred.Arguments = argsFingerprint(b)
	update(&inferred)
	s.Stream.InferredSources[b.Name] = inferred
}

// inferOrReuseSchema returns the schema of a source without a contract, either from the last run or by sampling.
func (s *scenario) inferOrReuseSchema(b *graph.Block) *graph.Schema {
	sc := &graph.Schema{}
	if previous := s.previousInference(b); previous.Fields != nil {
		sc.Name, sc.Contract, sc.Fields = b.Name, true, slices.Clone(previous.Fields)
		b.ReadOptions, b.NumericTextColumns, sc = previous.ReadOptions, previous.NumericTextColumns, s.registerSchema(sc)
		b.SampledShapes, b.NestedColumns = previous.SampledShapes, previous.NestedColumns
		b.DescribedColumns, b.DeclaredColumns = previous.DescribedColumns, previous.DeclaredColumns
		if known := s.inspectionOf(b); known != nil {
			b.EstimatedRows = known.Rows
		}
	} else if sc = s.inferSchema(b); sc == nil {
		return nil
	}
	s.widenNumbers(b, sc)
	s.noteInspection(b, sc)
	s.recordInference(b, func(f *plan.InferredSource) {
		f.Fields, f.ReadOptions, f.NumericTextColumns = slices.Clone(sc.Fields), b.ReadOptions, b.NumericTextColumns
		f.SampledShapes, f.NestedColumns = b.SampledShapes, b.NestedColumns
		f.DescribedColumns, f.DeclaredColumns = b.DescribedColumns, b.DeclaredColumns
	})
	return s.widenColumns(b, sc)
}

// sourceFiles returns the files to sample. Only a followed source may have no files.
func (s *scenario) sourceFiles(b *graph.Block, path string) ([]string, error) {
	if !b.IsStreaming() {
		return s.listings.match(path)
	}
	files, _, err := streaming.FollowedFiles(path)
	return files, err
}

// listings caches the files that match a path. Several passes need them, a file may be compiled several times, and
// listing many files takes seconds.
type listings map[string][]string

// match is like files.MatchFiles. The caller must not modify the result.
func (l listings) match(path string) ([]string, error) {
	if found, ok := l[path]; ok {
		return found, nil
	}
	found, err := files.MatchFiles(path)
	if err == nil {
		l[path] = found
	}
	return found, err
}
