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

// isLabel reports whether s is a DNS label (RFC 1123, section 2.1) in lower case. It is no
// regular expression because every slice's process would compile it before its main.
func isLabel(s string) bool {
	if s == "" || len(s) > 63 || s[0] == '-' || s[len(s)-1] == '-' {
		return false
	}
	for _, c := range []byte(s) {
		if c != '-' && (c < '0' || c > '9') && (c < 'a' || c > 'z') {
			return false
		}
	}
	return true
}

// IsNodeLabel reports whether s can be the key or the value of a node's label: 1 to 63 letters,
// digits and . _ / -, beginning and ending with a letter or digit.
func IsNodeLabel(s string) bool {
	for i, c := range []byte(s) {
		letter := 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9'
		if !letter && (i == 0 || i == len(s)-1 || c != '.' && c != '_' && c != '/' && c != '-') {
			return false
		}
	}
	return s != "" && len(s) <= 63
}

// CheckName says why a text cannot be the name of a block. Names are told to people and stand in URIs,
// so they hold nothing that moves a cursor or leads to another folder.
func CheckName(s string) error {
	switch {
	case s == "":
		return errors.New("is empty")
	case !utf8.ValidString(s):
		return errors.New("is not UTF-8")
	case strings.ContainsFunc(s, unicode.IsControl):
		return errors.New("has a control character")
	case strings.Contains(s, "/"), strings.Contains(s, ".."):
		return errors.New("looks like a path")
	}
	return nil
}

// Validate checks the invariants every reader relies on, so that a plan of unknown
// origin cannot make one index out of range: the version is known; names are unique;
// every reference resolves; edges run from earlier to later blocks and carry their own
// index as ID; every block is in a slice, and only sinks, dead letters and discards are
// in more than one; every slice is in the region it names. It returns the first
// violation. A part of a plan is no plan.
func (p *Plan) Validate() error {
	if p.Part != nil {
		return fmt.Errorf("it is a part of a plan, of region %d", p.Part.Region)
	}
	return p.validate()
}

func (p *Plan) validate() error {
	if p.Version < 1 || p.Version > Version {
		return fmt.Errorf("plan version %d, this program reads 1 to %d", p.Version, Version)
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
			return fmt.Errorf("no schema %q", s)
		}
	}
	switch b.Kind {
	case KindSource, KindSink, KindDLQ, KindAnnotations:
		if b.URI == "" {
			return fmt.Errorf("a %s without a URI", b.Kind)
		}
	case KindStep:
		if b.Step == nil {
			return fmt.Errorf("a step without its binding")
		}
		if len(b.In) == 0 || b.Out == "" {
			return fmt.Errorf("a step without input or output schema")
		}
		if b.Step.Kind == StepJoin && (len(b.In) != 2 || len(b.Step.On) == 0 && b.Step.JoinKind != "cross") {
			return fmt.Errorf("a join needs two inputs and a condition")
		}
	case KindDiscard:
	default:
		return fmt.Errorf("unknown kind %q", b.Kind)
	}
	if err := cmp.Or(validateSecrets(b.Secrets), p.validateAnnotates(b), p.validateQuality(b)); err != nil {
		return err
	}
	if b.Metrics != nil {
		if err := b.Metrics.Validate(); err != nil {
			return err
		}
	}
	if n := len(b.Audiences); n > MaxAudiences || n > 0 && (b.Step == nil || b.Step.Func == "") {
		return fmt.Errorf("only a Go step has tokens, for at most %d audiences", MaxAudiences)
	}
	if len(b.Egress) > 0 && (b.Step == nil || b.Step.Func == "") {
		return fmt.Errorf("only a Go step connects to %s", b.Egress[0])
	}
	switch b.OnError {
	case "", "fail", "skip":
	case "dlq":
		if p.Part == nil && !dlqs[b.DLQ] { // with no edge to it, it is not in the part
			return fmt.Errorf("no dlq %q", b.DLQ)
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
		return nil, fmt.Errorf("its region is not region %d", p.Part.Region)
	}
	for i, r := range p.Regions {
		if p.Part == nil && r.ID != i {
			return nil, fmt.Errorf("region %d has id %d", i, r.ID)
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
		own := make(map[string]bool, len(s.Blocks))
		if !isLabel(s.Name) {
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
		if s.Publish && !p.publishes(&s) {
			return nil, fmt.Errorf("slice %q publishes what is no output of a connector", s.Name)
		}
		if s.List && !p.lists(&s) {
			return nil, fmt.Errorf("slice %q lists what is no source of a connector", s.Name)
		}
		if s.Copy < 0 || s.Copy > 0 && s.Copy >= s.Copies || s.Copies > MaxCopies {
			return nil, fmt.Errorf("slice %q is copy %d of %d", s.Name, s.Copy, s.Copies)
		}
		if s.Copy > 0 && p.Part == nil { // a part has only the copies of its region
			if at == 0 || p.Slices[at-1].Copy != s.Copy-1 || !slices.Equal(p.Slices[at-1].Blocks, s.Blocks) {
				return nil, fmt.Errorf("slice %q is no copy of the one before it", s.Name)
			}
		}
		named := map[Secret]bool{}
		connects, reads := "", "" // a step that connects by itself, and a source with a connector
		for _, b := range s.Blocks {
			i, ok := order[b]
			if !ok {
				return nil, fmt.Errorf("slice %q names an unknown block %q", s.Name, b)
			}
			if own[b] || len(sliceOf[b]) > 0 && !p.Blocks[i].Kind.Shared() && s.Copy == 0 && !s.List {
				return nil, fmt.Errorf("block %q is in slices more than once", b)
			}
			own[b] = true
			if placed[b] = true; !s.Apart() { // no rows run through it
				sliceOf[b] = append(sliceOf[b], s.Name)
			}
			for _, x := range p.Blocks[i].Secrets {
				named[x.use()] = true
			}
			switch x := &p.Blocks[i]; {
			case len(x.Egress) > 0 || x.Asks():
				connects = b
			case x.Kind == KindSource && x.Outside != nil:
				reads = b
			}
		}
		if connects != "" && reads != "" { // each could connect to the hosts of the other
			return nil, fmt.Errorf("slice %q has the connector of %q beside the step %q, which connects by itself", s.Name, reads, connects)
		}
		for _, x := range s.Secrets {
			if !named[x.use()] {
				return nil, fmt.Errorf("slice %q has secret %q, which none of its blocks names", s.Name, x.Path)
			}
		}
	}
	for _, in := range sliceOf {
		slices.Sort(in)
	}
	for s := range regionOf {
		if !seen[s] {
			return nil, fmt.Errorf("a region names an unknown slice %q", s)
		}
	}
	for _, b := range p.Blocks {
		// A part may have a block only for the slice that publishes or lists it.
		if !placed[b.Name] || p.Part == nil && len(sliceOf[b.Name]) == 0 {
			return nil, fmt.Errorf("block %q is in no slice", b.Name)
		}
	}
	return sliceOf, nil
}

func (p *Plan) publishes(s *Slice) bool { return p.connected(s, KindSink) }

func (p *Plan) lists(s *Slice) bool { return p.connected(s, KindSource) }

// connected reports whether a slice has one block, of that kind and with a connector.
func (p *Plan) connected(s *Slice, kind BlockKind) bool {
	if len(s.Blocks) != 1 {
		return false
	}
	b := p.Find(s.Blocks[0])
	return b != nil && b.Kind == kind && b.Outside != nil
}

// Apart reports whether no rows run through the slice: it does something for its one block.
func (s *Slice) Apart() bool { return s.Publish || s.List }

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
		return fmt.Errorf("its id is %d", e.ID)
	}
	// A dlq may stand above the blocks it serves: it has no output, so no cycle.
	if from >= to && p.Blocks[to].Kind != KindDLQ {
		return fmt.Errorf("it runs upward")
	}
	if _, ok := p.Schemas[e.Schema]; e.Schema != "" && !ok {
		return fmt.Errorf("no schema %q", e.Schema)
	}
	if e.Input < 0 || e.Input > 1 {
		return fmt.Errorf("input %d", e.Input)
	}
	switch e.Port {
	case "", "rejected", "late", "unmatched":
	default:
		return fmt.Errorf("unknown port %q", e.Port)
	}
	if n := len(sliceOf[e.From]); e.Copy < 0 || e.Copy > 0 && (e.Copy >= n || !e.Remote) {
		return fmt.Errorf("it leaves copy %d of %d", e.Copy, n)
	}
	return p.validateSpread(i, &p.Blocks[to], len(sliceOf[e.To]))
}

// validateRemote checks that an edge is remote if and only if it leaves its slice. Both ends can be in thousands of slices.
func validateRemote(e Edge, sliceOf map[string][]string) error {
	for _, s := range sliceOf[e.From] {
		if _, local := slices.BinarySearch(sliceOf[e.To], s); local == e.Remote {
			return fmt.Errorf("remote is %t, but slice %q says otherwise", e.Remote, s)
		}
	}
	return nil
}

// Shared reports whether a block of this kind may run in every slice that feeds it.
func (k BlockKind) Shared() bool { return k.Output() || k == KindDiscard }

// Output reports whether a block of this kind writes an output of the run.
func (k BlockKind) Output() bool { return k == KindSink || k == KindDLQ || k == KindAnnotations }
