package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/lang"
)

// checkFileConflicts reports an error if a sink or dead-letter output would overwrite an input file or another
// output's file. The run would succeed, but would destroy its input or lose an output.
//
// The check compares file names only. If one file has two names, local.Run detects the conflict later, when it can
// inspect the files.
func (s *scenario) checkFileConflicts() {
	type use struct {
		block *graph.Block
		uri   lang.Value
	}
	var inputFiles []string // files that sources read; two sources may share one
	writers, sources := map[string]use{}, []use{}
	for _, b := range s.Blocks {
		if f, ok := s.fileOf(b); ok && b.Kind == plan.KindSource {
			inputFiles, sources = append(inputFiles, f), append(sources, use{b, b.AST.Head.Positional(0).Value})
		}
	}
	for _, b := range s.Blocks {
		f, ok := s.fileOf(b)
		if !ok || b.Kind == plan.KindSource {
			continue
		}
		v := b.AST.Head.Positional(0).Value
		if i := slices.IndexFunc(inputFiles, func(r string) bool { return files.PathMatches(r, f) }); i >= 0 {
			r := sources[i]
			s.Diags.AddAtText(lang.CodeURI, v, "%s %q would overwrite the file that source %q reads", b.Kind, b.Name, r.block.Name).
				Note("the source is at %s", r.uri.At(0)).
				WithHint("write to a different file so that the input is preserved for the next run")
			continue
		}
		if w, written := writers[f]; written {
			s.Diags.AddAtText(lang.CodeURI, v, "%s %q writes the same file as %s %q", b.Kind, b.Name, w.block.Kind, w.block.Name).
				Note("the first one is at %s", w.uri.At(0)).
				WithHint("use a different file for one of them")
			continue
		}
		writers[f] = use{b, v}
	}
}

// fileOf returns the file name of a source, sink or dead-letter output, normalized so that all spellings of the same
// path are equal. It returns false if the block has no file or its URI is invalid.
//
// A parameter value may contain a slash, so "${dir}/../x" is not simplified.
func (s *scenario) fileOf(b *graph.Block) (string, bool) {
	if b.Kind == plan.KindStep || b.IsMalformed() {
		return "", false
	}
	if strings.Contains(b.URI, "${") && strings.Contains(b.URI, "..") {
		return b.URI, true
	}
	f, err := files.FilePath(maskParamBraces(b.URI), s.dir)
	return f, err == nil
}

// maskParamBraces replaces the braces around parameter names with other characters, because FilePath interprets
// braces as column references.
func maskParamBraces(uri string) string {
	return strings.NewReplacer("${", "\x00", "}", "\x01").Replace(uri)
}
