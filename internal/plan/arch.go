package plan

import "slices"

// HasPrograms reports whether the bundle holds machine code: Go steps or connectors.
func (p *Plan) HasPrograms() bool {
	return p.Native || slices.ContainsFunc(p.Blocks, func(b Block) bool { return b.Outside != nil })
}

// RunsOn reports whether nodes of an architecture can run the bundle.
func (p *Plan) RunsOn(arch string) bool {
	return !p.HasPrograms() || slices.Contains(p.Archs, arch) || len(p.Archs) == 0 && arch == "amd64"
}

// SetArchs records what the programs are built for. A bundle for amd64 alone stays readable by earlier releases.
func (p *Plan) SetArchs(archs []string) {
	if p.Archs = nil; p.HasPrograms() && !slices.Equal(archs, []string{"amd64"}) {
		p.Archs, p.Version = archs, max(p.Version, 3)
	}
}
