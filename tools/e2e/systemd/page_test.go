//go:build cluster

package systemd

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// pageLines returns a function that finds the lines of a page's indented blocks by a pattern, without their comments.
func pageLines(t *testing.T, name string) func(pattern string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join(root, "docs", "jobs", name))
	if err != nil {
		t.Fatal(err)
	}
	return func(pattern string) string {
		t.Helper()
		var lines []string
		for _, found := range regexp.MustCompile(`(?m)^    (`+pattern+`)$`).FindAllStringSubmatch(string(page), -1) {
			command, _, _ := strings.Cut(found[1], "  #")
			lines = append(lines, strings.TrimRight(command, " "))
		}
		if len(lines) == 0 {
			t.Fatalf("%s has no line %s", name, pattern)
		}
		return strings.Join(lines, "\n")
	}
}
