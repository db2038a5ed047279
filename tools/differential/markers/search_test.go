package markers

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/infer"
)

// search fails the test if a viewer, another herd or a revoked credential finds a marker.
func (h *history) search() {
	viewer := h.newCaller("a viewer", h.CreateKey(h.herd, "viewer"))
	defer viewer.api.Close()
	h.report(viewer, h.callAPI(viewer))
	found, pages := h.crawl(viewer)
	h.report(viewer, found)
	for _, outsider := range append(h.revoked, h.stranger) {
		h.report(outsider, h.callAPI(outsider))
		h.report(outsider, h.visit(outsider, pages))
	}
}

func (h *history) report(c *caller, found findings) {
	var lines []string
	for _, place := range slices.Sorted(maps.Keys(found)) {
		lines = append(lines, place+": "+found[place])
	}
	if len(lines) > 0 {
		h.T.Errorf("%s%s finds markers in\n  %s", h, c.name, strings.Join(lines, "\n  "))
	}
}

// checkThatRunnersFindMarkers shows that the search reaches the data. It comes last, because a runner's calls change the herd.
func (h *history) checkThatRunnersFindMarkers() {
	runner := h.newCaller("a runner", h.CreateKey(h.herd, "runner"))
	if found, _ := h.crawl(runner); len(found) == 0 {
		h.T.Errorf("%sa runner finds no marker in the web UI", h)
	}
	found := h.callAPI(runner)
	revealing := []string{"RunService.Get", "ArtifactService.Download", "GovernanceService.Lineage"}
	if slices.ContainsFunc(h.people, func(v version) bool { return v.isLatest }) {
		revealing = append(revealing, "QueryService.Read")
	}
	for _, method := range revealing {
		if found[method] == "" {
			h.T.Errorf("%sa runner finds no marker in %s", h, method)
		}
	}
}

// findings holds the surroundings of a marker, by method or page.
type findings map[string]string

// values returns the markers that are not digests.
func (h *history) values() []string { return []string{h.secret, h.email, h.salary, h.friend, h.twin} }

// examine adds a finding if a response has a marker that its request has not.
func (h *history) examine(found findings, place, request, response string) {
	markers := slices.DeleteFunc(append(h.values(), h.digests...), func(marker string) bool { return strings.Contains(request, marker) })
	if text := containsAny(response, markers); text != "" {
		found[place] = text
	}
}

// containsAny returns the first of the markers in text with its surroundings, or "". It ignores case.
func containsAny(text string, markers []string) string {
	const margin = 40
	text = strings.ToLower(strings.ToValidUTF8(text, "?"))
	for _, marker := range markers {
		if i := strings.Index(text, marker); i >= 0 {
			return fmt.Sprintf("%q", text[max(0, i-margin):min(len(text), i+len(marker)+margin)])
		}
	}
	return ""
}

// decode returns the content of a file, followed by its columns and values if it is a Parquet file.
func (h *history) decode(content []byte) string {
	text := string(content)
	if !strings.HasPrefix(text, "PAR1") {
		return text
	}
	t, err := infer.Read(bytes.NewReader(content), "parquet", plan.ReadOptions{}, 1000)
	h.must(err)
	text += fmt.Sprint(t.Fields)
	for _, row := range t.Rows {
		for _, cell := range row {
			if cell != nil {
				text += " " + *cell
			}
		}
	}
	return text
}
