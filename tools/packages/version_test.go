package packages

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/tools/testenv"
)

// firstMatch returns the group of the first match of pattern in a file of the repository.
func firstMatch(t *testing.T, file, pattern string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", file))
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(pattern).FindSubmatch(text)
	if m == nil {
		t.Fatalf("%s has no match for %s", file, pattern)
	}
	return string(m[1])
}

// debianVersion returns the version of the .deb for a version of Runink.
func debianVersion(t *testing.T, semantic string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), "./debian-version.sh", semantic).CombinedOutput()
	if err != nil {
		t.Fatalf("debian-version.sh %s: %v\n%s", semantic, err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestVersionSortsBetweenReleases(t *testing.T) {
	testenv.Needs(t, "dpkg")
	latest := firstMatch(t, "CHANGELOG.md", `(?m)^## (\d+\.\d+)$`)
	var major, minor int
	if _, err := fmt.Sscanf(latest, "%d.%d", &major, &minor); err != nil {
		t.Fatal(err)
	}
	ascending := []string{
		latest,
		latest + ".0",
		debianVersion(t, buildinfo.Devel+".20260102030405-ffffffffffff"),
		debianVersion(t, buildinfo.Devel+".20260102030406-000000000000"),
		latest + ".1",
		fmt.Sprintf("%d.%d", major, minor+1),
	}
	for i, later := range ascending[1:] {
		compare := exec.CommandContext(t.Context(), "dpkg", "--compare-versions", ascending[i], "lt", later)
		if out, err := compare.CombinedOutput(); err != nil {
			t.Errorf("%s: %v; buildinfo.Devel must follow release %s\n%s", compare, err, latest, out)
		}
	}
}

// pip and npm cannot read a Go constant, so their manifests repeat it.
func TestClientVersions(t *testing.T) {
	want := strings.TrimPrefix(buildinfo.Devel, "v")
	for file, pattern := range map[string]string{
		"clients/dbt/pyproject.toml":                     `(?m)^version = "(.*)"`,
		"clients/dbt/dbt/adapters/runink/__version__.py": `version = "(.*)"`,
		"clients/python/pyproject.toml":                  `(?m)^version = "(.*)"`,
		"editors/vscode/package.json":                    `"version": "(.*)"`,
		"editors/vscode/package-lock.json":               `"version": "(.*)"`,
	} {
		if got := firstMatch(t, file, pattern); got != want {
			t.Errorf("%s has version %s, want %s as in buildinfo.Devel", file, got, want)
		}
	}
}
