package catalog

import (
	"fmt"
	"path"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/dataset"
)

// In a cluster, a file:// sink is an artifact of its run, but a file:// source is uploaded from the submitter's machine.
// The same URI therefore names two files, and a user who expects one gets old data.

// maxAncestors limits the search through the dependencies of dependencies.
const maxAncestors = 100

// staleInputs returns a warning for each uploaded input that is named like the output of another run, but is not known to
// be that output.
func staleInputs(r barn.Reader, run *v1.Run) (warnings []string, err error) {
	ancestors, err := ancestorsOf(r, run)
	if err != nil {
		return nil, err
	}
	for _, in := range run.GetInputs() {
		writer, err := expectedWriter(r, run.GetHerd(), in.GetUri(), ancestors)
		if err != nil {
			return nil, err
		}
		if writer != "" && !governance.Wrote(r, writer, in.GetDigest()) {
			warnings = append(warnings, fmt.Sprintf("source %s reads the uploaded file %s, not the output that run %s stores in the cluster; "+
				"fetch that output first with `runink artifact get`, or pass the rows through an external system such as s3://", in.GetBlock(), in.GetUri(), writer))
		}
	}
	return warnings, nil
}

// ancestorsOf returns the pipeline runs that a run depends on, nearest first.
func ancestorsOf(r barn.Reader, run *v1.Run) (all []model.Spec, err error) {
	seen := map[string]bool{"": true} // A dependency on a job names no run.
	for queue := slices.Clone(run.GetTerms().GetDependencies()); len(queue) > 0 && len(all) < maxAncestors; queue = queue[1:] {
		id := queue[0].GetRun()
		if seen[id] {
			continue
		}
		seen[id] = true
		spec, ok, err := barn.Get[model.Spec](r, model.SpecPrefix+id)
		if err != nil {
			return nil, err
		}
		if ok && spec.Herd == run.GetHerd() {
			all = append(all, spec)
			queue = append(queue, spec.Dependencies...)
		}
	}
	return all, nil
}

// expectedWriter returns the run whose output a reader of uri probably expects, or "".
func expectedWriter(r barn.Reader, herd, uri string, ancestors []model.Spec) (string, error) {
	for _, spec := range ancestors {
		if slices.ContainsFunc(spec.Sinks, func(s model.Sink) bool { return mayBeSameFile(uri, s.URI) }) {
			return spec.ID, nil
		}
	}
	return governance.LastWriter(r, governance.DatasetID(herd, uri))
}

// mayBeSameFile compares two file URIs that may be relative to different directories.
func mayBeSameFile(a, b string) bool {
	x, isFileA := strings.CutPrefix(a, "file://")
	y, isFileB := strings.CutPrefix(b, "file://")
	return isFileA && isFileB && (endsWithPath(x, y) || endsWithPath(y, x))
}

func endsWithPath(whole, end string) bool {
	end = strings.TrimLeft(path.Clean(end), "./")
	for more := true; more; _, whole, more = strings.Cut(whole, "/") {
		if dataset.LiteralPrefix(whole) != "" && dataset.Overlap(whole, end) {
			return true
		}
	}
	return false
}
