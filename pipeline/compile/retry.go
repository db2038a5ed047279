package compile

import (
	"strconv"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// maxRetries is the largest count that @retry accepts.
const maxRetries = 1000

// parseRetry parses the @retry annotation of a block.
func (s *scenario) parseRetry(b *graph.Block) {
	for _, m := range b.AST.Mod("retry") {
		switch times := m.Positional(0); {
		case times == nil || b.IsUnbound() || b.Connector == nil && plan.Scheme(b.URI) != "": // an error was already reported
		case b.Connector != nil && b.Kind == plan.KindSink && !b.Connector.ExactlyOnce:
			s.Diags.AddAt(lang.CodeMisplaced, m, "@retry is not allowed on a %s:// sink, because a retry could write rows twice", plan.Scheme(b.URI)).
				WithHint("remove it")
		case b.Connector != nil:
			b.Connector.Retry = s.retryPolicy(m, times.Value)
		case b.Binding == nil || b.Binding.IsPredicate || b.Binding.IsByteStream:
			s.Diags.AddAt(lang.CodeMisplaced, m, "@retry is not allowed on %s, which cannot be retried", b.Name).
				WithHint("move it to a Go step that takes rows and returns an error, or to a source or sink in an external system")
		default:
			b.Step.Retry = s.retryPolicy(m, times.Value)
		}
	}
}

func (s *scenario) retryPolicy(m *lang.Annotation, times lang.Value) *plan.Retry {
	n, err := strconv.Atoi(times.Text)
	if err != nil || n < 1 || n > maxRetries {
		s.Diags.AddAt(lang.CodeValue, times, "invalid retry count %q: must be from 1 to %d", times.Text, maxRetries).
			WithHint("write the number of retries, such as @retry(3)")
		n = 0
	}
	return &plan.Retry{Times: n, Backoff: s.retryDuration(m, "backoff", time.Second), Budget: s.retryDuration(m, "budget", 5*time.Minute)}
}

func (s *scenario) retryDuration(m *lang.Annotation, key string, fallback time.Duration) int64 {
	a := m.Arg(key)
	if a == nil {
		return int64(fallback)
	}
	d, err := rule.Duration(a.Value.Text)
	if err != nil || d <= 0 {
		s.Diags.AddAt(lang.CodeValue, a.Value, "%s must be a positive duration, not %q", key, a.Value.Text).WithHint("write %s=%s", key, fallback)
	}
	return int64(d)
}
