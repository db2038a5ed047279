package released_test

import (
	"bufio"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/tools/e2e/processes"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/testenv"
)

const queryPipeline = `@herd("shop")
Scenario: Totals

@source("file://sales.csv", on_error=fail)

@step("sql", name=totals, on_error=fail)
"""
SELECT day, sum(nullif(price, 0) * 2) AS total FROM sales WHERE upper(shop) LIKE 'A%' GROUP BY day
"""

@sink("file://out.csv", on_error=fail)
`

// querySite is a cluster of one node, used with the CLI of the working tree.
type querySite struct {
	t   *testing.T
	cli *operator.CLI
	dir string
}

func newQuerySite(t *testing.T) *querySite {
	t.Helper()
	testenv.Needs(t, testenv.Time)
	cli, err := processes.Build(t.Context(), "", false)
	if err != nil {
		t.Fatal(err)
	}
	state := t.TempDir()
	s := &querySite{t, &operator.CLI{Bin: string(cli), Config: filepath.Join(state, "operator", "config.json")}, t.TempDir()}
	startDev(t, (&operator.CLI{Bin: string(cli)}).Cmd(t.Context(), "dev", "--keep", state, "--timeout", "3m"))
	s.file("sales.csv", "day,shop,price\n2024-05-01,a,3\n2024-05-01,a,0\n2024-05-02,b,-5\n")
	s.expect("", "herd", "put", "shop")
	return s
}

// startDev returns when the cluster is ready. The end of the test stops it.
func startDev(t *testing.T, dev *exec.Cmd) {
	t.Helper()
	dev.Stderr = t.Output()
	out, err := dev.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := dev.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := dev.Wait(); !errors.Is(err, context.Canceled) {
			t.Errorf("runink dev: %v", err)
		}
	})
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.HasPrefix(lines.Text(), "Press Ctrl-C") {
			return
		}
	}
	t.Fatal("runink dev did not start")
}

func (s *querySite) file(name, text string) string {
	s.t.Helper()
	path := filepath.Join(s.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
	return path
}

// expect runs a command that must succeed, and whose output must match a pattern.
func (s *querySite) expect(pattern string, args ...string) string {
	s.t.Helper()
	out, err := s.cli.Run(s.t.Context(), args...)
	if err != nil || !regexp.MustCompile(pattern).MatchString(out) {
		s.t.Errorf("%q: got %v, want %s in\n%s", args, err, pattern, out)
	}
	return out
}

//test:covers cmd/runink internal/overview internal/data controlplane/governance controlplane/services/catalog
func TestAQueryAppearsAsOneStep(t *testing.T) {
	s := newQuerySite(t)
	const rule = `@quality("sql", query="SELECT min(price) / 2 FROM sales", mustBeLessThan=0)`
	file := s.file("totals.dsl", strings.Replace(queryPipeline, "fail)", "fail) "+rule, 1))
	shown := s.expect(`(?s)\ntotals +3 +1 .*passed +-2.5 `, "run", file, "--wait", "--usage")
	shown += s.expect(`totals \(step\).*\n.*sales.csv`, "lineage", "--up", "shop/file://out.csv")
	shown += s.expect(`totals \(step\), column total.*\n.*sales.csv, column price`, "lineage", "--up", "shop/file://out.csv", "--column", "total")
	shown += s.expect(`day +date`, "catalog", "get", "shop/file://out.csv")
	if regexp.MustCompile(`(totals|rule)\.\d|sql_tree`).MatchString(shown) {
		t.Errorf("generated steps are shown:\n%s", shown)
	}
}
