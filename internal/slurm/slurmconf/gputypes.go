package slurmconf

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/job"
)

// migProfile finds the compute slices and the memory of a MIG instance in a type such as a100_3g.20gb or a100_3g.
var migProfile = regexp.MustCompile(`(?i)(?:^|[_-])(\dg)(\.\d+gb)?(?:$|[_+.])`)

// renameDetectedGPUs gives each type that a node has detected the one declared type that fits it. Sites with MIG leave
// this to Slurm's AutoDetect, so gres.conf has no device files.
func (n *nodeImporter) renameDetectedGPUs(node string, source setting, declared []string) {
	labels := map[string]string{}
	for _, detected := range detectedGPUTypes(n.joined[node]) {
		labels[job.GPUTypeLabelFor(detected)] = fittingType(detected, declared)
	}
	if !slices.Equal(slices.Sorted(maps.Values(labels)), declared) {
		n.reportSkipped(source, "the GPUs keep the types that their nodes report, because gres.conf does not give a File for each type, and no joined node has matching types")
		return
	}
	maps.Copy(n.labels[node], labels)
	n.reportImported(source, "new names for the types that the nodes report")
}

// detectedGPUTypes returns the types of a node's GPUs without the names that an earlier import has given them.
func detectedGPUTypes(node *v1.Node) (types []string) {
	original := map[string]string{}
	for key, name := range node.GetLabels() {
		if detected, ok := strings.CutPrefix(key, job.GPUTypeLabelFor("")); ok {
			original[name] = detected
		}
	}
	for resource := range node.GetCapacity().GetNamed() {
		name, isGPU := strings.CutPrefix(resource, "gpu/")
		if original[name] != "" {
			name = original[name]
		}
		if isGPU {
			types = append(types, name)
		}
	}
	return types
}

// fittingType returns the only declared type that can stand for a detected one, or "". The memory of a MIG instance
// only breaks ties, because drivers round it differently.
func fittingType(detected string, declared []string) string {
	profile := func(name string, part int) string {
		if m := migProfile.FindStringSubmatch(name); m != nil {
			return strings.ToLower(m[part])
		}
		return ""
	}
	model, _, _ := strings.Cut(detected, "_")
	candidates := slices.Clone(declared)
	for _, differs := range []func(string) bool{
		func(name string) bool { return profile(name, 1) != profile(detected, 1) },
		func(name string) bool { return profile(name, 2) != profile(detected, 2) },
		func(name string) bool {
			return !strings.Contains(strings.ReplaceAll(strings.ToLower(name), "_", ""), model)
		},
	} {
		if candidates = slices.DeleteFunc(candidates, differs); len(candidates) == 1 {
			return candidates[0]
		}
	}
	return ""
}
