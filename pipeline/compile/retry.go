package compile

import (
	"strconv"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/lang"
)

// maxRetries is the most that @retry takes.
const maxRetries = 1000

// retry reads the @retry of a block.
func (s *scenario) retry(b *block) {
	for _, m := range b.ast.Mod("retry") {
		switch times := m.Positional(0); {
		case times == nil || b.unbound() || b.Outside == nil && plan.Scheme(b.URI) != "": // the mistake was reported
		case b.Outside != nil && b.Kind == plan.KindSink && !b.Outside.Once:
			s.diags.Add(lang.CodeMisplaced, m.Pos, m.Width(), "@retry on a sink in %s://, which could then get rows twice", plan.Scheme(b.URI)).
				WithHint("remove it")
		case b.Outside != nil:
			b.Outside.Retry = s.retryOf(m, times.Value)
		case b.binding == nil || b.Step.Kind == plan.StepPred || b.Step.Kind == plan.StepBytes:
			s.diags.Add(lang.CodeMisplaced, m.Pos, m.Width(), "@retry on %s, which cannot be called again", b.Name).
				WithHint("put it on a Go step that takes rows and returns an error, or on a source or sink in another system")
		default:
			b.Step.Retry = s.retryOf(m, times.Value)
		}
	}
}

func (s *scenario) retryOf(m *lang.Annotation, times lang.Value) *plan.Retry {
	n, err := strconv.Atoi(times.Text)
	if err != nil || n < 1 || n > maxRetries {
		s.diags.Add(lang.CodeValue, times.Pos, times.Width(), "%q is no number from 1 to %d", times.Text, maxRetries).
			WithHint("write how often the block is called again: @retry(3)")
		n = 0
	}
	s.third = true
	return &plan.Retry{Times: n, Backoff: s.waits(m, "backoff", time.Second), Budget: s.waits(m, "budget", 5*time.Minute)}
}

func (s *scenario) waits(m *lang.Annotation, key string, otherwise time.Duration) int64 {
	a := m.Arg(key)
	if a == nil {
		return int64(otherwise)
	}
	d, err := rule.Duration(a.Value.Text)
	if err != nil || d <= 0 {
		s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "%s: %q is no duration above zero", key, a.Value.Text).WithHint("write %s=%s", key, otherwise)
	}
	return int64(d)
}
