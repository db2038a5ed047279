package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	link     = regexp.MustCompile(`\]\(([^():\s]+)\)`)
	heading  = regexp.MustCompile(`(?m)^#+ (.*)$`)
	noAnchor = regexp.MustCompile(`[^\pL\d _-]`)
)

// anchors are those that a code host gives to the headings of a page.
func anchors(page string) []string {
	var out []string
	for _, m := range heading.FindAllStringSubmatch(fenced.ReplaceAllString(page, ""), -1) {
		out = append(out, strings.ReplaceAll(noAnchor.ReplaceAllString(strings.ToLower(m[1]), ""), " ", "-"))
	}
	return out
}

// Each link leads to a file and a heading that exist, and the README links to each page of docs.
func TestLinks(t *testing.T) {
	inReadme := map[string]bool{}
	for _, page := range append(texts(t), "ARCHITECTURE.md") {
		prose := span.ReplaceAllString(fenced.ReplaceAllString(text(t, filepath.Join(root, page)), ""), "")
		for _, m := range link.FindAllStringSubmatch(prose, -1) {
			file, anchor, _ := strings.Cut(m[1], "#")
			target := page
			if file != "" {
				target = filepath.Join(filepath.Dir(page), file)
			}
			inReadme[target] = inReadme[target] || page == "README.md"
			if _, err := os.Stat(filepath.Join(root, target)); err != nil {
				t.Errorf("%s links to %s: %v", page, m[1], err)
			} else if anchor != "" && !slices.Contains(anchors(text(t, filepath.Join(root, target))), anchor) {
				t.Errorf("%s links to %s, but %s has no such heading", page, m[1], target)
			}
		}
	}
	for _, page := range texts(t) {
		if strings.HasPrefix(page, "docs/") && !inReadme[page] {
			t.Errorf("README.md does not link to %s", page)
		}
	}
}
