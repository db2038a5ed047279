package docs

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var missingFeaturesTitle = regexp.MustCompile(`(?im)^(#+ .*(not implemented|not supported|unsupported|missing features|lacks).*|not implemented:)`)

// A second list of missing features goes out of date when one of them is built.
func TestMissingFeaturesAreOnOnePage(t *testing.T) {
	const status = "docs/start/status.md"
	for _, page := range docPages(t) {
		prose := fencedBlock.ReplaceAllString(readFile(t, filepath.Join(root, page)), "")
		if title := missingFeaturesTitle.FindString(prose); title != "" && page != status {
			t.Errorf("%s: move the list under %q to %s, and link to it", page, title, status)
		}
	}
}

// The guide must stay short enough to read through: about 25,000 words.
func TestGuideLength(t *testing.T) {
	const maxWords = 26_000
	_, guide, _ := strings.Cut(readFile(t, filepath.Join(root, "README.md")), "\n### Guide\n")
	guide, _, _ = strings.Cut(guide, "\n#")
	words := 0
	for _, m := range link.FindAllStringSubmatch(guide, -1) {
		words += len(strings.Fields(readFile(t, filepath.Join(root, m[1]))))
	}
	if words == 0 {
		t.Fatal(`README.md lists no pages under "### Guide"`)
	}
	if words > maxWords {
		t.Errorf("the guide has %d words, want at most %d; move details to a reference page", words, maxWords)
	}
}
