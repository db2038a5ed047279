package compile

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/logical"
)

// recordGuesses sets plan.Block.Guessed. A guess that no result depends on is left out, so that it cannot fail a run.
func (s *scenario) recordGuesses() {
	for _, kind := range []plan.BlockKind{plan.KindSource, plan.KindSink} {
		for _, b := range s.Blocks {
			var g plan.Guesses
			switch {
			case b.Kind != kind:
				continue
			case kind == plan.KindSource && b.OutSchema != nil && b.Output != nil:
				g = s.guessesOfSource(b)
			case kind == plan.KindSink && b.InSchema != nil:
				g.Types = guessedShapes(b)
			}
			if len(g.Types)+len(g.NotNull) > 0 || g.NoOtherColumns || g.NoTotals {
				b.Guessed = &g
			}
		}
	}
}

func (s *scenario) guessesOfSource(b *graph.Block) (g plan.Guesses) {
	if b.ManagedTable() != "" || b.Format == plan.BlobFormat || b.URI == plan.AnnotationsURI {
		return g
	}
	isInferred := len(b.AST.Mod("contract")) == 0
	readsFiles := b.Connector == nil || b.WritesFiles || isInferred && len(b.DescribedColumns) == 0
	mayHaveTotals := b.Format == "csv" || b.FileOptions().SourceFormat == "xlsx"
	g.NoTotals = readsFiles && mayHaveTotals && combinesRows(b, map[*graph.Block]bool{})
	if !isInferred {
		return g
	}
	needsAllColumns := passesOnAllColumns(b, map[*graph.Block]bool{})
	if needsAllColumns && len(b.UnreadableColumns) > 0 {
		s.Diags.AddAt(lang.CodeContract, b, "source %q cannot read the columns %s, so the output would lack them", b.Name, format.Quote(b.UnreadableColumns)).
			WithHint("list the other columns in a select step, a query or a contract")
	}
	if b.IsTable {
		return g
	}
	g.NoOtherColumns = needsAllColumns && len(b.DescribedColumns) == 0
	described, byConnector, byUser := mapsx.SetOf(b.DescribedColumns), mapsx.SetOf(b.DeclaredColumns), declaredTypes(b)
	for _, f := range b.OutSchema.Fields {
		mayGrow := b.Operation != "" && strings.Contains(f.Type, "int") // ALTER TABLE can widen it while the stream runs.
		if (mayGrow || !byConnector[f.Name]) && !byUser[plan.NormalizeName(f.Name)] {
			g.Types = append(g.Types, f.Name)
		}
		if !f.Nullable && !described[f.Name] && b.Operation == "" { // A captured delete has only its key.
			g.NotNull = append(g.NotNull, f.Name)
		}
	}
	return g
}

// declaredTypes returns the normalised names in a source's types=. The source's options cannot tell, because inference
// adds to them.
func declaredTypes(b *graph.Block) map[string]bool {
	var written plan.TableOptions
	if a := b.AST.Head.Arg("types"); a == nil || !setTypes(&written, a.Value.Strings()) {
		return nil
	}
	declared := map[string]bool{}
	for name := range written.Types {
		declared[plan.NormalizeName(name)] = true
	}
	return declared
}

// guessedShapes returns the columns that a sink stores in a type which a source has inferred, and does not enforce.
func guessedShapes(sink *graph.Block) (columns []string) {
	if f := formats.Find(sink.Format); f == nil || f.Columns == nil {
		return nil
	}
	for _, f := range sink.InSchema.Fields {
		if f.Stored == "" || len(f.Shape().Of) == 0 && (f.Type != "duration" || !f.Storage().IsClock()) {
			continue
		}
		if slices.ContainsFunc(sink.Upstream(), func(in *graph.Stream) bool {
			source, name := in.Block.SourceOfColumn(f.Name)
			return source != nil && slices.Contains(source.Assumptions().Types, name) || in.Block.GuessesAbout(f.Name)&logical.GuessedParts != 0
		}) {
			columns = append(columns, f.Name)
		}
	}
	return columns
}

func readersOf(b *graph.Block) []*graph.Block {
	if b.Output == nil {
		return nil
	}
	return b.Output.Readers
}

// combinesRows reports whether a step after b computes its results from several rows, or compares rows.
func combinesRows(b *graph.Block, visited map[*graph.Block]bool) bool {
	if visited[b] {
		return false
	}
	visited[b] = true
	return slices.ContainsFunc(readersOf(b), func(r *graph.Block) bool {
		if r.Step == nil || r.IsCounter {
			return false
		}
		return r.Step.IsBlocking() && r.Step.Kind != plan.StepLimit || r.Step.Timed != nil || r.Step.Kind == plan.StepKeyed || combinesRows(r, visited)
	})
}

// passesOnAllColumns reports whether another column in the output of b would change what a sink writes.
func passesOnAllColumns(b *graph.Block, visited map[*graph.Block]bool) bool {
	if visited[b] {
		return false
	}
	visited[b] = true
	return slices.ContainsFunc(readersOf(b), func(r *graph.Block) bool {
		switch {
		case r.Query != nil && r.Query.QueryText() != "":
			return slices.Contains(r.Query.Starred, cmp.Or(b.Reopens, b.Name)) && passesOnAllColumns(r.Query, visited)
		case r.Kind == plan.KindSink:
			return len(r.AST.Mod("contract")) == 0
		case r.Step == nil || r.IsCounter:
			return false
		case r.Properties().KeyIsRow:
			return true
		case r.Right == b.Output && !slices.Contains(r.Inputs, b.Output) && (r.Step.JoinKind == "semi" || r.Step.JoinKind == "anti"):
			return false
		}
		listsColumns := r.Step.Kind == plan.StepSelect && r.AST.Head.Arg("fields") != nil || r.Properties().Aggregates || r.BuildsRowsInGo()
		return !listsColumns && passesOnAllColumns(r, visited)
	})
}

// preferCopiedWords asks for the alternative of each column whose words for a missing value the pipeline only copies. No
// step then shows that they are meant as nulls.
func (s *scenario) preferCopiedWords() {
	for _, a := range s.ambiguous {
		if a.Kind == infer.MissingWord && !a.Chosen {
			uses := copyTrace{visited: map[graph.Ref]bool{}}
			uses.follow(a.Source, a.Field.Name)
			a.Likely = uses.isWritten && !uses.isRead
		}
	}
}

// copyTrace records what a pipeline does with a column and its unchanged copies.
type copyTrace struct {
	isRead, isWritten bool
	visited           map[graph.Ref]bool
}

func (u *copyTrace) follow(b *graph.Block, column string) {
	ref := graph.Ref{Block: b.Name, Field: column}
	if u.visited[ref] {
		return
	}
	u.visited[ref] = true
	u.isRead = u.isRead || len(b.Quality) > 0
	for _, r := range readersOf(b) {
		u.isRead = u.isRead || slices.Contains(graph.ConditionColumns(r, b.Output), column)
		switch {
		case r.Kind == plan.KindSink:
			u.isWritten = true
		case r.Step == nil || r.InSchema == nil || r.OutSchema == nil:
		case r.Right == b.Output || slices.Contains(graph.ComputedColumns(r), column):
			u.isRead = true
		default:
			for _, name := range r.OutSchema.Names() {
				if from, isCopy := graph.CopiedColumn(r, name); isCopy && from == column {
					u.follow(r, name)
				}
			}
		}
	}
}
