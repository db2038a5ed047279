package engine

import (
	"os"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// localTokenVariable holds the token that steps get in a local run, where no cluster signs one.
const localTokenVariable = "RUNINK_STEP_TOKEN"

// Audiences returns the systems for which the Go step of a slice may ask for tokens.
func (e *Env) Audiences(s *plan.Slice) ([]string, error) {
	return e.expandAll(s, func(b *plan.Block) []string { return b.Audiences })
}

func (e *Env) offerLocalToken(s *plan.Slice) error {
	audiences, err := e.Audiences(s)
	if err != nil || len(audiences) == 0 {
		return err
	}
	token := os.Getenv(localTokenVariable)
	if token == "" {
		return errs.E(errs.Invalid, "run locally", "%s needs a token for %q, and only a cluster signs tokens", s.Name, audiences[0]).
			WithHint("set %s to a token of your own that the other system accepts", localTokenVariable)
	}
	e.Ctx.WithTokens(audiences, func(string) (string, error) { return token, nil })
	return nil
}
