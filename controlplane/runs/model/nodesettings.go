package model

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slurm/job"
)

// A GPU answers to up to three names: the type that its agent reports (a100), its exact model (a100_80gb), and the
// type that an operator has given it. Only one of them can be counted as a resource. A job that asks for another gets
// any GPU of a node whose GPUs all answer to that name, which it selects with GPUSelector.

// GPUSelector, followed by a name, selects the nodes on which all GPUs answer to that name.
const GPUSelector = job.GPUTypeLabel + "-named:"

// GPUTypes returns the type under which each GPU is counted: the operator's, or else the agent's.
func (n *NodeState) GPUTypes() []string {
	types := slices.Clone(n.GPUs)
	for i := range types {
		types[i] = cmp.Or(n.Labels[job.GPUTypeLabelAt(i)], n.Labels[job.GPUTypeLabelFor(types[i])], n.Labels[job.GPUTypeLabel], types[i])
	}
	return types
}

// addGPUNames adds the labels that GPUSelector matches.
func (n *NodeState) addGPUNames(labels map[string]string) map[string]string {
	types := n.GPUTypes()
	if len(n.GPUModels) == 0 && slices.Equal(types, n.GPUs) {
		return labels
	}
	counts := map[string]int{}
	for i := range types {
		names := []string{types[i], n.GPUs[i]}
		if i < len(n.GPUModels) && n.GPUModels[i] != "" {
			names = append(names, n.GPUModels[i])
		}
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			if counts[name]++; counts[name] == len(types) {
				labels[GPUSelector+name] = "true"
			}
		}
	}
	return labels
}

// parseWeight parses the value of job.WeightLabel.
func parseWeight(text string) (weight int64, ok bool) {
	n, err := strconv.ParseUint(text, 10, 32)
	return int64(n), err == nil
}

// Weight returns scheduler.Node.Weight. That counts from Slurm's default weight, which is 1.
func (n *NodeState) Weight() int64 {
	if weight, ok := parseWeight(n.Labels[job.WeightLabel]); ok {
		return weight - 1
	}
	return 0
}

// CheckLabelSyntax returns an error if key and value are not a valid node label.
func CheckLabelSyntax(key, value string) error {
	invalid := errs.E(errs.Invalid, "", "invalid label %.80q=%.80q", key, value).WithField("set")
	if !plan.IsFeatureLabel(key) || value != "" && !plan.IsFeatureLabel(value) {
		return invalid.WithHint("use up to 63 letters, digits and . _ / - : + @, beginning with a letter or digit")
	}
	if job.IsNodeSetting(key) && !isValidSetting(key, value) {
		return invalid.WithHint("use %s=NUMBER, %s=TYPE, %[2]s:NUMBER=TYPE or %[3]s=TYPE", job.WeightLabel, job.GPUTypeLabel, job.GPUTypeLabelFor("DETECTED"))
	}
	return nil
}

func isValidSetting(key, value string) bool {
	if key == job.WeightLabel {
		_, ok := parseWeight(value)
		return ok
	}
	number, err := strconv.ParseUint(strings.TrimPrefix(key, job.GPUTypeLabel+":"), 10, 16)
	detected, isForType := strings.CutPrefix(key, job.GPUTypeLabelFor(""))
	isGPU := key == job.GPUTypeLabel || err == nil && key == job.GPUTypeLabelAt(int(number)) || isForType && plan.IsGPUType(detected)
	return isGPU && value != "" && !strings.ContainsAny(value, ":/")
}
