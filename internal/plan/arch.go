package plan

import "slices"

// HasPrograms reports whether the bundle contains machine code: Go steps or connectors.
func (p *Plan) HasPrograms() bool {
	return p.Native || slices.ContainsFunc(p.Blocks, func(b Block) bool { return b.Connector != nil })
}

// RunsOn reports whether nodes with the given architecture can run the bundle.
func (p *Plan) RunsOn(arch string) bool {
	return !p.HasPrograms() || slices.Contains(p.Archs, arch) || len(p.Archs) == 0 && arch == "amd64"
}

// SetArchs records the architectures that the bundle's binaries are built for. If the only architecture is amd64, it
// leaves Archs empty.
func (p *Plan) SetArchs(archs []string) {
	p.Archs = nil
	if p.HasPrograms() && !slices.Equal(archs, []string{"amd64"}) {
		p.Archs = archs
	}
}
