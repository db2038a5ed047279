package scripttest

import (
	"regexp"
	"slices"
	"testing"

	"github.com/runink/runink/pipeline/compile"
)

var stepHead = regexp.MustCompile(`(?m)^[ \t]*@step\(`)

// checkCopies runs a script with @parallel on every step that can have it. The rows must be those of one slice, in any
// order. Each slice meets its own first error, so of a run that fails only that is compared.
func (s *script) checkCopies(t *testing.T, path string) {
	one := *s
	one.anyOrder = map[string]bool{}
	for name := range s.wanted {
		one.anyOrder[name] = true
	}
	several, dir := one, s.folder(t)
	for _, at := range slices.Backward(stepHead.FindAllStringIndex(s.dsl, -1)) {
		dsl := several.dsl[:at[0]] + "@parallel(3) " + several.dsl[at[0]:]
		r, err := compile.Source(t.Context(), dir, pipelineFile, []byte(dsl))
		if err != nil {
			t.Fatal(err)
		}
		if !r.Diags.HasErrors() {
			several.dsl = dsl
		}
	}
	if several.dsl == s.dsl {
		return
	}
	wanted, failure := one.run(t, Modes[0])
	several.wanted = wanted
	for _, m := range []Mode{Modes[0], spilling} {
		got, err := several.run(t, m)
		if failure != nil && err != nil {
			continue
		}
		for _, d := range several.differences(got, Mode{Split: true}) {
			t.Errorf("%s with @parallel, %s: %s", path, m.Name, d)
		}
	}
}
