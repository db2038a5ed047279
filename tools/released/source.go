package released

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// ExtractSource writes the files of a release that match git's path patterns to the new directory dir. Without
// patterns, it writes the whole tree. The working directory must be inside the checkout.
func ExtractSource(ctx context.Context, commit, dir string, patterns ...string) error {
	const script = `to=$1; shift; mkdir "$to" && git -C "$(git rev-parse --show-toplevel)" archive "$@" > "$to.tar" && tar xf "$to.tar" -C "$to"`
	if out, err := exec.CommandContext(ctx, "sh", append([]string{"-c", script, "archive", dir, commit}, patterns...)...).CombinedOutput(); err != nil {
		return fmt.Errorf("cannot extract the source of release %s (in a shallow clone, run git fetch --unshallow): %w\n%s", commit, err, out)
	}
	return nil
}

// Source is ExtractSource for the newest release and a temporary directory, whose path it returns.
func Source(t *testing.T, patterns ...string) string {
	t.Helper()
	testenv.Needs(t, "git")
	dir := filepath.Join(t.TempDir(), "tree")
	if err := ExtractSource(t.Context(), Newest(), dir, patterns...); err != nil {
		t.Fatal(err)
	}
	return dir
}
