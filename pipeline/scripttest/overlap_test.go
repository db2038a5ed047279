package scripttest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The stages that read the two right sides overlap. The second fails long before the first.
func TestOverlappingStagesReportTheFirstError(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"sales.csv": "a,b\n1,1\n", "long.csv": "a\n" + strings.Repeat("1\n", 20_000) + "0\n", "short.csv": "b\n0\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	dsl := strings.Join([]string{
		`@source("file://long.csv", on_error=fail)`, `@step("derive", x="1 % a", from=long, name=first, on_error=fail)`,
		`@source("file://short.csv", on_error=fail)`, `@step("derive", y="1 % b", from=short, name=second, on_error=fail)`,
		`@source("file://sales.csv", on_error=fail)`,
		`@step("join", from=sales, with=first, on=a, kind=left)`, `@step("join", with=second, on=b, kind=left)`,
		`@sink("file://out.csv", on_error=fail)`,
	}, "\n\n")
	for _, workers := range []int{1, 2, 8, 8, 8} {
		if _, err := Run(t.Context(), dir, dsl, Mode{Workers: workers}); !strings.Contains(fmt.Sprint(err), "step first:") {
			t.Errorf("%d workers: got %v, want the error of step first", workers, err)
		}
	}
}
