package compile

import "github.com/runink/runink/pipeline/lang"

func (s *scenario) herdName(v lang.Value) string {
	if slug(v.Text) != v.Text {
		s.diags.Add(lang.CodeValue, v.Pos, v.Width(), "%q is no name of a herd", v.Text).
			WithHint("herds are lower case letters, digits and -, at most 40: %q", slug(v.Text))
	}
	return v.Text
}

// herdsOfBlocks accepts @herd on a block where it names the herd of the run. The first one names it if the sections do not.
func (s *scenario) herdsOfBlocks() {
	for _, b := range s.blocks {
		for _, a := range b.ast.Mod("herd") {
			arg := a.Positional(0)
			if arg == nil {
				continue
			}
			if herd := s.herdName(arg.Value); s.herd == "" {
				s.herd = herd
			} else if herd != s.herd {
				s.diags.Add(lang.CodeValue, arg.Value.Pos, arg.Value.Width(), "this block names the herd %q, and the run is of the herd %q", herd, s.herd).
					WithHint("all blocks of a run share the quota, secrets and network of one herd: name %q, or move the block to a pipeline of its own", s.herd)
			}
		}
	}
}
