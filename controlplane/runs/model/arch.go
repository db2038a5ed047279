package model

import "slices"

// LabelARM64 is on the nodes of that architecture. Work runs there only if it names the label or is portable, so what was stored
// before the first such node joined stays on amd64.
const LabelARM64 = "runs-arm64"

// OnOneArch returns the labels that the nodes of work with programs for one architecture must have.
func OnOneArch(labels []string) []string {
	if slices.Contains(labels, LabelARM64) {
		return labels
	}
	return append(slices.Clip(labels), "!"+LabelARM64)
}

// NodeLabels returns the labels that the node of a slice must have.
func (s *SliceSpec) NodeLabels() []string {
	if s.Portable {
		return s.Labels
	}
	return OnOneArch(s.Labels)
}
