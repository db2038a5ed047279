package plan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// IsDNSLabel reports whether s is a DNS label (RFC 1123) in lower case.
func IsDNSLabel(s string) bool {
	return s != "" && len(s) <= 63 && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz0123456789-") == "" && s[0] != '-' && s[len(s)-1] != '-'
}

// IsNodeLabel reports whether s is a valid key or value for a node label: 1 to 63 letters, digits and . _ / -,
// starting and ending with a letter or digit. See also IsFeatureLabel.
func IsNodeLabel(s string) bool {
	for i, c := range []byte(s) {
		letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
		if !letter && (i == 0 || i == len(s)-1 || c != '.' && c != '_' && c != '/' && c != '-') {
			return false
		}
	}
	return s != "" && len(s) <= 63
}

// IsFeatureLabel is like IsNodeLabel, but also accepts the names that Slurm sites give to features, such as
// CPU_GEN:RME or ib+. They may have . _ / - : + @ anywhere after the first character. Only jobs can select them.
func IsFeatureLabel(s string) bool {
	letters := strings.Map(func(r rune) rune {
		if strings.ContainsRune("._/-:+@", r) {
			return 'x'
		}
		return r
	}, s)
	return IsNodeLabel(letters) && IsNodeLabel(s[:1])
}

// CheckName returns an error if s is not a valid block name. Names are shown to users and appear in URIs, so they
// must not contain terminal control characters or path elements. The error text is the end of a sentence, such as
// "is empty", and the caller puts the name in front of it.
func CheckName(s string) error {
	switch {
	case s == "":
		return errors.New("is empty")
	case !utf8.ValidString(s):
		return errors.New("is not valid UTF-8")
	case strings.ContainsFunc(s, unicode.IsControl):
		return errors.New("contains a control character")
	case strings.Contains(s, "/"), strings.Contains(s, ".."):
		return errors.New("looks like a path")
	}
	return nil
}

// Validate checks the invariants that all readers rely on, so that an untrusted plan cannot cause an out-of-range
// index:
//   - The version is supported.
//   - Names are unique, and every reference resolves.
//   - Edges go from earlier to later blocks, and each edge's ID equals its index.
//   - Every block is in a slice. Only sinks, dead-letter files and discards are in more than one.
//   - Every slice is in the region that it references.
//
// It returns the first violation. It also rejects a part of a plan; use ValidatePart for those.
func (p *Plan) Validate() error {
	if p.Part != nil {
		return fmt.Errorf("expected a full plan, got only the part for region %d", p.Part.Region)
	}
	return p.validate()
}

func (p *Plan) validate() error {
	if p.Version < 1 || p.Version > Version {
		return fmt.Errorf("unsupported plan version %d: this binary supports versions 1 to %d", p.Version, Version)
	}
	order := map[string]int{}
	for i, b := range p.Blocks {
		if err := CheckName(b.Name); err != nil {
			return fmt.Errorf("name %q of block %d %w", b.Name, i, err)
		}
		if _, ok := order[b.Name]; ok {
			return fmt.Errorf("two blocks are named %q", b.Name)
		}
		order[b.Name] = i
	}
	dlqs := map[string]bool{}
	for _, b := range p.Blocks {
		if b.Kind == KindDLQ {
			dlqs[b.Name] = true
		}
	}
	for i := range p.Blocks {
		if err := p.validateBlock(&p.Blocks[i], dlqs); err != nil {
			return fmt.Errorf("block %q: %w", p.Blocks[i].Name, err)
		}
	}
	if err := cmp.Or(p.validateManagedTables(), p.validatePartitioning()); err != nil {
		return err
	}
	sliceOf, err := p.validateSlices(order)
	if err != nil {
		return err
	}
	checked := map[Edge]bool{}
	for i, e := range p.Edges {
		err := p.validateEdge(i, e, order, sliceOf)
		if ends := (Edge{From: e.From, To: e.To, Remote: e.Remote}); err == nil && !checked[ends] {
			checked[ends], err = true, validateRemote(e, sliceOf)
		}
		if err != nil {
			return fmt.Errorf("edge %d (%s to %s): %w", i, e.From, e.To, err)
		}
	}
	return nil
}

func (p *Plan) validateBlock(b *Block, dlqs map[string]bool) error {
	for _, s := range b.Schemas() {
		if _, ok := p.Schemas[s]; s != "" && !ok {
			return fmt.Errorf("unknown schema %q", s)
		}
	}
	switch b.Kind {
	case KindSource, KindSink, KindDLQ, KindAnnotations:
		if b.URI == "" {
			return fmt.Errorf("the %s has no URI", b.Kind)
		}
	case KindStep:
		if b.Step == nil {
			return fmt.Errorf("the step has no definition")
		}
		if len(b.In) == 0 || b.Out == "" {
			return fmt.Errorf("the step has no input or output schema")
		}
		if b.Step.Kind == StepJoin && (len(b.In) != 2 || len(b.Step.On) == 0 && b.Step.JoinKind != "cross") {
			return fmt.Errorf("a join requires two inputs and a condition")
		}
	case KindDiscard:
	default:
		return fmt.Errorf("unknown kind %q", b.Kind)
	}
	if err := cmp.Or(validateSecrets(b.Secrets), p.validateAnnotates(b), validateExternal(b), p.validateQuality(b)); err != nil {
		return err
	}
	if b.Metrics != nil {
		if err := b.Metrics.Validate(); err != nil {
			return err
		}
	}
	if n := len(b.Audiences); n > MaxAudiences || n > 0 && (b.Step == nil || b.Step.Func == "") {
		return fmt.Errorf("only a Go step can request tokens, for at most %d audiences", MaxAudiences)
	}
	if len(b.Egress) > 0 && !b.RunsUserCode() {
		return fmt.Errorf("only a Go, Python or exec step can connect to %s", b.Egress[0])
	}
	switch b.OnError {
	case "", "fail", "skip":
	case "dlq":
		if p.Part == nil && !dlqs[b.DLQ] { // a part omits a dlq that no edge leads to
			return fmt.Errorf("unknown dlq %q", b.DLQ)
		}
	default:
		return fmt.Errorf("unknown on_error %q", b.OnError)
	}
	return nil
}

func (p *Plan) validateSlices(order map[string]int) (map[string][]string, error) {
	sliceOf := map[string][]string{}
	regionOf := map[string]int{}
	if p.Part != nil && (len(p.Regions) != 1 || p.Regions[0].ID != p.Part.Region) {
		return nil, fmt.Errorf("the part must contain only region %d", p.Part.Region)
	}
	for i, r := range p.Regions {
		if p.Part == nil && r.ID != i {
			return nil, fmt.Errorf("region %d has ID %d", i, r.ID)
		}
		for _, s := range r.Slices {
			if _, ok := regionOf[s]; ok {
				return nil, fmt.Errorf("slice %q is in two regions", s)
			}
			regionOf[s] = r.ID
		}
	}
	seen, placed := map[string]bool{}, map[string]bool{}
	for at, s := range p.Slices {
		inSlice := make(map[string]bool, len(s.Blocks))
		if !IsDNSLabel(s.Name) {
			return nil, fmt.Errorf("slice name %q is not a DNS label", s.Name)
		}
		if seen[s.Name] {
			return nil, fmt.Errorf("two slices are named %q", s.Name)
		}
		seen[s.Name] = true
		if err := validateSecrets(s.Secrets); err != nil {
			return nil, fmt.Errorf("slice %q: %w", s.Name, err)
		}
		if r, ok := regionOf[s.Name]; !ok || r != s.Region {
			return nil, fmt.Errorf("slice %q is not in its region %d", s.Name, s.Region)
		}
		if s.Publish && !p.canPublish(&s) {
			return nil, fmt.Errorf("slice %q is a publisher but does not consist of one sink with a connector", s.Name)
		}
		if s.List && !p.canList(&s) {
			return nil, fmt.Errorf("slice %q lists splits but does not consist of one source with a connector", s.Name)
		}
		if s.Copy < 0 || s.Copy > 0 && s.Copy >= s.Copies || s.Copies > MaxCopies {
			return nil, fmt.Errorf("slice %q has an invalid copy number %d of %d", s.Name, s.Copy, s.Copies)
		}
		if s.Copy > 0 && p.Part == nil { // a part contains only the copies in its own region
			if at == 0 || p.Slices[at-1].Copy != s.Copy-1 || !slices.Equal(p.Slices[at-1].Blocks, s.Blocks) {
				return nil, fmt.Errorf("slice %q is not a copy of the preceding slice", s.Name)
			}
			if want := CopyName(p.Slices[at-s.Copy].Name, s.Copy, s.Copies); !p.Pairwise() && s.Name != want {
				return nil, fmt.Errorf("slice %q is a copy, and must be named %q", s.Name, want)
			}
		}
		referenced := map[Secret]bool{}
		dialingStep, connectorSource := "", "" // a step that makes its own connections, and a block whose connector runs in the slice
		for _, b := range s.Blocks {
			i, ok := order[b]
			if !ok {
				return nil, fmt.Errorf("slice %q references unknown block %q", s.Name, b)
			}
			if inSlice[b] || len(sliceOf[b]) > 0 && !p.Blocks[i].Kind.Shared() && s.Copy == 0 && !s.List {
				return nil, fmt.Errorf("block %q is assigned to a slice more than once", b)
			}
			inSlice[b] = true
			placed[b] = true
			if !s.IsAuxiliary() { // no rows flow through a publishing or listing slice
				sliceOf[b] = append(sliceOf[b], s.Name)
			}
			for _, x := range p.Blocks[i].Secrets {
				referenced[x.withoutPos()] = true
			}
			switch x := &p.Blocks[i]; {
			case len(x.Egress) > 0 || x.UsesLLM():
				dialingStep = b
			case x.Kind == KindSource && x.Connector != nil, x.IsStaged():
				connectorSource = b
			}
		}
		if dialingStep != "" && connectorSource != "" { // in a shared slice, the step and the connector could reach each other's hosts
			return nil, fmt.Errorf("slice %q combines the connector of %q with step %q, which makes its own connections", s.Name, connectorSource, dialingStep)
		}
		for _, x := range s.Secrets {
			if !referenced[x.withoutPos()] {
				return nil, fmt.Errorf("slice %q has secret %q, which none of its blocks references", s.Name, x.Path)
			}
		}
	}
	for _, in := range sliceOf {
		slices.Sort(in)
	}
	for s := range regionOf {
		if !seen[s] {
			return nil, fmt.Errorf("a region references unknown slice %q", s)
		}
	}
	for _, b := range p.Blocks {
		// In a part, a block may appear only in a publishing or listing slice.
		if !placed[b.Name] || p.Part == nil && len(sliceOf[b.Name]) == 0 {
			return nil, fmt.Errorf("block %q is not in any slice", b.Name)
		}
	}
	return sliceOf, nil
}

func (p *Plan) canPublish(s *Slice) bool {
	return (len(s.Blocks) == 1 || len(s.Blocks) > 1 && p.Stream != nil) && p.hasOnlyConnectorBlocks(s, KindSink)
}

func (p *Plan) canList(s *Slice) bool {
	return len(s.Blocks) == 1 && p.hasOnlyConnectorBlocks(s, KindSource)
}

// hasOnlyConnectorBlocks reports whether all blocks of the slice have the given kind and use a connector.
func (p *Plan) hasOnlyConnectorBlocks(s *Slice, kind BlockKind) bool {
	return !slices.ContainsFunc(s.Blocks, func(name string) bool {
		b := p.Find(name)
		return b == nil || b.Kind != kind || b.Connector == nil
	})
}

// IsAuxiliary reports whether the slice only publishes or lists its blocks, so that no rows flow through it.
func (s *Slice) IsAuxiliary() bool { return s.Publish || s.List }

func (p *Plan) validateEdge(i int, e Edge, order map[string]int, sliceOf map[string][]string) error {
	from, ok := order[e.From]
	if !ok {
		return fmt.Errorf("unknown block %q", e.From)
	}
	to, ok := order[e.To]
	if !ok {
		return fmt.Errorf("unknown block %q", e.To)
	}
	switch {
	case p.Part == nil && e.ID != i, i > 0 && e.ID <= p.Edges[i-1].ID:
		return fmt.Errorf("unexpected ID %d", e.ID)
	}
	// A dlq may precede the blocks that feed it. It has no output, so it cannot form a cycle.
	if from >= to && p.Blocks[to].Kind != KindDLQ {
		return fmt.Errorf("the edge does not lead to a later block")
	}
	if _, ok := p.Schemas[e.Schema]; e.Schema != "" && !ok {
		return fmt.Errorf("unknown schema %q", e.Schema)
	}
	if e.Input < 0 || e.Input > 1 {
		return fmt.Errorf("invalid input %d", e.Input)
	}
	if e.Port != "" && !slices.Contains(Ports, e.Port) {
		return fmt.Errorf("unknown port %q", e.Port)
	}
	producers, consumers := len(sliceOf[e.From]), len(sliceOf[e.To])
	switch err := p.validateSpread(e, &p.Blocks[to], consumers); {
	case err != nil:
		return err
	case p.Pairwise():
		return p.validatePair(i, producers, consumers)
	case e.Copy != 0 || e.ToCopy != 0:
		return errors.New("the edge names a copy, which only plan versions 1 to 3 do")
	case e.Remote && (e.ID >= 1<<channelShift || max(producers, consumers) > MaxCopies):
		return errors.New("the plan has too many channels")
	}
	return nil
}

// validateRemote checks that an edge is marked remote if and only if it leaves its slice. It must be efficient,
// because the block at either end can be in thousands of slices.
func validateRemote(e Edge, sliceOf map[string][]string) error {
	for _, s := range sliceOf[e.From] {
		if _, local := slices.BinarySearch(sliceOf[e.To], s); local == e.Remote {
			return fmt.Errorf("remote is %t, which contradicts the blocks in slice %q", e.Remote, s)
		}
	}
	return nil
}

// Shared reports whether a block of this kind may run in every slice that feeds it.
func (k BlockKind) Shared() bool { return k.Output() || k == KindDiscard }

// Output reports whether a block of this kind writes an output of the run.
func (k BlockKind) Output() bool { return k == KindSink || k == KindDLQ || k == KindAnnotations }
