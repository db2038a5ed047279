package compile

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/lang"
)

type foundKey struct{}

// Earlier returns the plan.Stream.Found of a pipeline's last run. herd is empty if the pipeline names none.
type Earlier func(herd, pipeline string) (map[string]plan.Found, error)

// WithFound has followed sources keep the format and the columns that an earlier compilation has found, unless their
// arguments have changed. The plan then has plan.Stream.Found for the next one.
func WithFound(ctx context.Context, found Earlier) context.Context {
	return context.WithValue(ctx, foundKey{}, found)
}

// said returns the arguments of a source that can change its columns.
func said(b *block) string {
	var args []string
	for _, a := range b.ast.Head.Args {
		text := a.Key + "=" + strconv.Quote(a.Value.Text)
		for _, v := range a.Value.List {
			text += strconv.Quote(v.Text)
		}
		if !contains([]string{"name", "on_error", "max_rejected"}, a.Key) {
			args = append(args, text)
		}
	}
	slices.Sort(args)
	return strings.Join(args, " ")
}

// foundBefore returns the zero value if a source must be looked at.
func (s *scenario) foundBefore(b *block) plan.Found {
	if earlier, ok := s.world.ctx.Value(foundKey{}).(Earlier); ok && s.found == nil && b.Endless() {
		found, err := earlier(s.herd, planName(s.file.Name, s.ast, len(s.file.Scenarios) > 1))
		if err != nil {
			s.diags.Add(lang.CodeContract, b.ast.Head.Pos, b.ast.Head.Width(), "the columns that source %q had in its last run cannot be read: %v", b.Name, err).
				WithHint("%s", cmp.Or(errs.HintOf(err), "try again"))
		}
		s.found = map[string]plan.Found{}
		maps.Copy(s.found, found)
	}
	if found, ok := s.found[b.Name]; ok && found.Said == said(b) {
		return found
	}
	return plan.Found{}
}

// noteFound changes what the plan keeps of a source for the next compilation.
func (s *scenario) noteFound(b *block, change func(*plan.Found)) {
	if s.stream == nil || !b.Endless() || s.world.ctx.Value(foundKey{}) == nil {
		return
	}
	if s.stream.Found == nil {
		s.stream.Found = map[string]plan.Found{}
	}
	found := s.stream.Found[b.Name]
	found.Said = said(b)
	change(&found)
	s.stream.Found[b.Name] = found
}

// foundColumns returns the columns of a source without a contract.
func (s *scenario) foundColumns(b *block) *schema {
	sc := &schema{}
	if found := s.foundBefore(b); found.Fields != nil {
		sc.Name, sc.Contract, sc.Fields = b.Name, true, slices.Clone(found.Fields)
		b.Reading, b.numbersAsTexts, sc = found.Reading, found.NumbersAsTexts, s.keep(sc)
	} else if sc = s.inferred(b); sc == nil {
		return nil
	}
	s.widenNumbers(b, sc)
	s.noteFound(b, func(f *plan.Found) {
		f.Fields, f.Reading, f.NumbersAsTexts = slices.Clone(sc.Fields), b.Reading, b.numbersAsTexts
	})
	return s.widen(b, sc)
}

// filesOf returns the files to look at. Only a followed source may have none.
func filesOf(b *block, path string) ([]string, error) {
	if !b.Endless() {
		return engine.MatchFiles(path)
	}
	files, _, err := engine.FollowedFiles(path)
	return files, err
}
