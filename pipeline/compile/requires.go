package compile

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// parseRequires merges one @requires annotation into r, key by key.
func (s *scenario) parseRequires(r *plan.Requires, a *lang.Annotation) {
	for i := range a.Args {
		arg := &a.Args[i]
		v := arg.Value
		var err error
		hint := ""
		switch arg.Key {
		case "cpu":
			r.MilliCPU, err = parseCPU(v.Text)
			hint = "write cpu=0.5 or cpu=500m"
		case "memory":
			r.Memory, err = units.ParseSize(v.Text)
			hint = "write memory=512Mi"
			if e := (plan.Requires{Memory: r.Memory}).Check(); err == nil && e != nil {
				err, hint = e, fmt.Sprintf("write memory=%dMi or more", plan.MinMemory>>20)
			}
		case "disk":
			r.Disk, err = units.ParseSize(v.Text)
			hint = "write disk=10Gi"
		case "gpu":
			r.GPUType, r.GPUs, err = parseGPUs(v.Text)
			hint = `write gpu=1, or gpu="h100:1" to select a type`
		case "time":
			d, e := rule.Duration(v.Text)
			err = e
			if err == nil && d.Seconds() < 1 {
				err = fmt.Errorf("%q is less than one second", v.Text)
			}
			r.TimeSec = int64(d.Seconds())
			hint = "write time=10m"
		case "label":
			r.Labels = nil
			for _, e := range v.Elems() {
				if s.checkLabel(e) {
					r.Labels = append(r.Labels, e.Text)
				}
			}
			slices.Sort(r.Labels)
		}
		if err != nil {
			s.Diags.AddAt(lang.CodePlacement, v, "%s: %v", arg.Key, err).WithHint("%s", hint)
		}
	}
}

// parseSystem parses system= and packages= of one @requires annotation. In a section, they apply only to the external steps.
func (s *scenario) parseSystem(b *graph.Block, a *lang.Annotation) {
	applies := func(arg *lang.Arg) bool {
		if !b.IsExternal() && slices.Contains(b.AST.Mods, a) {
			s.Diags.AddAtKey(lang.CodeMisplaced, arg, "%s= applies only to Python steps and exec steps", arg.Key).WithHint("move it to such a step")
		}
		return b.IsExternal()
	}
	switch arg := a.Arg("system"); {
	case arg == nil:
	case !plan.IsNodeLabel(arg.Value.Text):
		s.badValue(arg.Value, "invalid system name %q", arg.Value.Text).WithHint("write a name that runink system list shows")
	case applies(arg):
		b.System = arg.Value.Text
	}
	if arg := a.Arg("packages"); arg != nil && applies(arg) {
		b.PackagesArg = arg
	}
}

// parseGPUs parses COUNT, TYPE or TYPE:COUNT, which is the syntax of Slurm's --gres after "gpu:".
func parseGPUs(text string) (kind string, count int64, err error) {
	kind, number, hasColon := strings.Cut(text, ":")
	if !hasColon && strings.Trim(text, "0123456789+-.") == "" {
		kind, number = "", text
	} else if !hasColon {
		number = "1"
	}
	if count, err = strconv.ParseInt(number, 10, 64); err != nil || hasColon && kind == "" {
		return "", 0, fmt.Errorf("invalid GPU count %q", text)
	}
	return kind, count, plan.Requires{GPUs: count, GPUType: kind}.Check()
}

// checkLabel reports whether v is a valid "key" or "key=value" label, and adds a diagnostic if it is not.
func (s *scenario) checkLabel(v lang.Value) bool {
	key, val, hasValue := strings.Cut(v.Text, "=")
	if !plan.IsNodeLabel(key) || hasValue && !plan.IsNodeLabel(val) {
		s.Diags.AddAt(lang.CodePlacement, v, "invalid label %q", v.Text).
			WithHint(`write "key" or "key=value"; each part has up to 63 letters, digits and . _ / -, and starts and ends with a letter or digit`)
		return false
	}
	return true
}

// parseAffinity merges one @affinity annotation into b, key by key.
func (s *scenario) parseAffinity(b *graph.Block, a *lang.Annotation) {
	for i := range a.Args {
		arg := &a.Args[i]
		v := arg.Value
		switch arg.Key {
		case "label":
			if s.checkLabel(v) {
				b.Affinity.Label = v.Text
			}
		case "domain":
			if s.checkLabel(v) {
				b.Affinity.Domain = v.Text
			}
		case "spread":
			if v.Text != "node" {
				s.Diags.AddAt(lang.CodePlacement, v, "spread must be node, not %q", v.Text).WithHint(`write spread="node"`)
				continue
			}
			b.Affinity.SpreadNode = true
		case "colocate_with":
			b.Affinity.ColocateWith = nil
			for _, e := range v.Elems() {
				if name := s.parseColocation(b, e); name != "" {
					b.Affinity.ColocateWith = append(b.Affinity.ColocateWith, name)
				}
			}
			slices.Sort(b.Affinity.ColocateWith)
		}
	}
	if b.Affinity.SpreadNode && len(b.Affinity.ColocateWith) > 0 {
		s.Diags.AddAt(lang.CodePlacement, a, `spread="node" and colocate_with are mutually exclusive`).WithHint("remove one of them")
	}
}

// parseColocation parses "step:X" and returns X. It searches all blocks, because X may be defined later in the file.
func (s *scenario) parseColocation(b *graph.Block, v lang.Value) string {
	name, ok := strings.CutPrefix(v.Text, "step:")
	if !ok {
		s.Diags.AddAt(lang.CodePlacement, v, "invalid block reference %q", v.Text).WithHint(`write "step:%s"`, v.Text)
		return ""
	}
	if s.declaredNames == nil {
		s.declaredNames = map[string]bool{}
		for _, x := range s.ast.Blocks {
			if n := s.predictName(x); n != "" {
				s.declaredNames[n] = true
			}
		}
	}
	if !s.declaredNames[name] || name == b.Name {
		names := func() (all []string) {
			for _, x := range s.ast.Blocks {
				if n := s.predictName(x); n != "" {
					all = append(all, n)
				}
			}
			return all
		}
		s.Diags.Add(lang.CodePlacement, v.At(len("step:")), max(len(name), 1), "no other block is named %q", name).
			WithHint("%s", lang.SuggestName(name, "the blocks are %s", names))
		return ""
	}
	return name
}

// predictName returns the name that a block will get, without registering it.
func (s *scenario) predictName(b *lang.Block) string {
	if n := b.Head.Arg("name"); n != nil {
		return n.Value.Text
	}
	a := b.Head.Positional(0)
	switch {
	case a == nil:
		return ""
	case b.Head.Name == "llm", b.Head.Name == "discard":
		return b.Head.Name
	case b.Head.Name == "step":
		return graph.DefaultStepName(a.Value.Text)
	}
	return stem(a.Value.Text)
}

// parseCPU parses a CPU count, such as 2, 0.5 or 500m, and returns it in thousandths of a CPU.
func parseCPU(s string) (int64, error) {
	factor := 1000.0
	num, ok := strings.CutSuffix(s, "m")
	if ok {
		factor = 1
	}
	v, err := strconv.ParseFloat(num, 64)
	if err != nil || !(v > 0) || v > 1e6 || strings.ContainsAny(num, "eExXpP_") || math.Round(v*factor) < 1 {
		return 0, fmt.Errorf("invalid CPU count %q", s)
	}
	return int64(math.Round(v * factor)), nil
}

func (s *scenario) parseHerdName(v lang.Value) string {
	if graph.Slug(v.Text) != v.Text {
		s.Diags.AddAt(lang.CodeValue, v, "invalid herd name %q", v.Text).
			WithHint("use at most 40 lower-case letters, digits and hyphens, such as %q", graph.Slug(v.Text))
	}
	return v.Text
}

// checkBlockHerds accepts @herd on a block only if it names the run's herd. If neither the feature nor the scenario
// sets the herd, the first block with @herd determines the run's herd.
func (s *scenario) checkBlockHerds() {
	for _, b := range s.Blocks {
		for _, a := range b.AST.Mod("herd") {
			arg := a.Positional(0)
			if arg == nil {
				continue
			}
			if herd := s.parseHerdName(arg.Value); s.herd == "" {
				s.herd = herd
			} else if herd != s.herd {
				s.Diags.AddAt(lang.CodeValue, arg.Value, "this block specifies herd %q, but the pipeline runs in herd %q", herd, s.herd).
					WithHint("all blocks in a run share one herd's quota, secrets and network; use %q, or move the block to a separate pipeline", s.herd)
			}
		}
	}
}
