package connectortest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// StaleFiles checks that a partitioned sink deletes only its own stale files. sink is the @sink of DIR/{k}/NAME, with its
// secret. values returns the value of each file in DIR, and overwrite replaces the file of a value as another program would.
func StaleFiles(t *testing.T, sink string, values func() []string, overwrite func(value string)) {
	t.Helper()
	dsl := "@param(\"load\", default=a)\nScenario: Load\n\n@source(\"file://in.csv\", types=[\"n=int64\"], on_error=fail)\n\n" +
		"@step(\"filter\", where=\"n > 0\")\n\n" + sink
	ours, theirs := t.TempDir(), t.TempDir()
	for _, step := range []struct {
		what, dir, load, rows, overwritten, want string
		fails                                    bool
	}{
		{what: "the first run", dir: ours, load: "a", rows: "DE,1 FR,1 IT,1 A/B,1", want: "A%2FB DE FR IT"},
		{what: "other parameters", dir: ours, load: "b", rows: "US,1", want: "A%2FB DE FR IT US"},
		{what: "another pipeline", dir: theirs, load: "a", rows: "ES,1", want: "A%2FB DE ES FR IT US"},
		{what: "a failed run", dir: ours, load: "a", rows: "DE,1 DE,x", fails: true, want: "A%2FB DE ES FR IT US"},
		{what: "fewer values", dir: ours, load: "a", rows: "DE,1 NL,1", overwritten: "IT", want: "DE ES IT NL US"},
		{what: "no rows", dir: ours, load: "a", rows: "DE,0", want: "ES IT US"},
	} {
		if step.overwritten != "" {
			overwrite(step.overwritten)
		}
		text := fmt.Appendln(nil, strings.ReplaceAll("k,n "+step.rows, " ", "\n"))
		if err := os.WriteFile(filepath.Join(step.dir, "in.csv"), text, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := RunWith(t, step.dir, dsl, map[string]string{"load": step.load}); (err != nil) != step.fails {
			t.Fatalf("%s: error = %v", step.what, err)
		}
		if got := strings.Join(slices.Sorted(slices.Values(values())), " "); got != step.want {
			t.Fatalf("%s: there are files of %q, want %q", step.what, got, step.want)
		}
	}
}
