package runs

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/rewrite"
)

// Personal says what personal data a blob of a run holds.
type Personal struct {
	// Columns are the pii columns whose values it has in clear, or of which it was made. Empty: none.
	Columns []string
	// What names the blob for people, such as "input orders".
	What string
	// Masked makes a copy with masks. It is nil for a blob that has no such form.
	Masked *rewrite.Request
	// KeyOf is the herd whose key of masks the copy needs, if it has tokens.
	KeyOf string
}

// use is what a blob is to one block of a run.
type use struct {
	Personal
	input  bool
	masked []string // the pii columns that a sink wrote with masks
}

// PersonalIn returns what a viewer may not see of a blob, as the plans of the runs mark it. The strictest run decides,
// and of equal ones the first. ok is false if the blob is neither the bundle nor an output of one of the runs: a contract
// need not list all columns of an input, so nothing says what an input holds.
func (m *Manager) PersonalIn(ctx context.Context, r model.Reader, runs []string, digest string) (_ Personal, ok bool, err error) {
	var uses []use
	for _, run := range runs {
		spec, st, err := m.tables.Run(r, "read run", run)
		if err != nil || digest == spec.BundleDigest {
			return Personal{}, err == nil, err
		}
		more, err := m.usesOf(ctx, r, spec, st, digest)
		if err != nil {
			return Personal{}, false, err
		}
		uses = append(uses, more...)
	}
	x, ok := strictest(uses)
	return x, ok, nil
}

// strictest returns the form of an output that hides each column which any use marks.
func strictest(uses []use) (x Personal, ok bool) {
	marked, masked := map[string]bool{}, map[string]bool{}
	for _, u := range uses {
		for _, c := range u.masked {
			masked[c] = true
		}
	}
	for _, u := range uses {
		for _, c := range u.Columns {
			if !u.input || !masked[c] { // A contract also marks a column that was written with masks.
				marked[c], x.What = true, cmp.Or(x.What, u.What)
			}
		}
		ok = ok || !u.input
	}
	if len(marked) == 0 {
		return Personal{}, ok
	}
	for _, u := range uses {
		if u.Masked != nil && len(u.Columns) == len(marked) {
			return u.Personal, true
		}
	}
	x.Columns = slices.Sorted(maps.Keys(marked))
	return x, ok
}

func (m *Manager) usesOf(ctx context.Context, r model.Reader, spec *model.Spec, st model.State, digest string) (uses []use, err error) {
	var blocks []string
	for _, in := range spec.Inputs {
		if in.Digest == digest {
			blocks = append(blocks, in.Block)
		}
	}
	all, err := m.tables.AllSlices(r, spec.ID)
	if err != nil {
		return nil, err
	}
	var parts []model.Part
	for _, s := range all {
		parts = append(parts, s.Parts...)
	}
	for _, o := range st.Outputs {
		parts = append(parts, o.Parts...)
	}
	for _, part := range parts {
		if part.Digest == digest && !slices.Contains(blocks, part.Block) {
			blocks = append(blocks, part.Block)
		}
	}
	if len(blocks) == 0 {
		return nil, nil
	}
	p, err := m.Plan(ctx, spec.BundleDigest)
	if err != nil {
		return nil, err
	}
	for _, name := range blocks {
		b := p.Find(name)
		if b == nil {
			continue
		}
		u := use{Personal: personalOf(p, spec, b), input: b.Kind == plan.KindSource}
		if schema, _ := p.SchemaOf(b); b.Kind == plan.KindSink && (b.Mask || spec.Mask) {
			u.masked = piiColumns(schema)
		}
		uses = append(uses, u)
	}
	return uses, nil
}

func personalOf(p *plan.Plan, spec *model.Spec, b *plan.Block) Personal {
	schema, _ := p.SchemaOf(b)
	switch b.Kind {
	case plan.KindSource: // an input, or the list of what a connector reads, which can hold keys
		return Personal{Columns: piiColumns(schema), What: "the input of " + b.Name}
	case plan.KindAnnotations: // their subjects are hashes, by which a guess can be confirmed
		x := Personal{What: "the file of annotations"}
		doubtful := map[string]bool{} // The plans of earlier releases do not mark these.
		for c := range p.Doubtful() {
			doubtful[c.Field] = true
		}
		for _, step := range p.Blocks {
			if step.Annotates != nil {
				for _, f := range p.Schemas[step.Annotates.Reads].Fields {
					if f.PII != "" || doubtful[f.Name] {
						x.Columns = append(x.Columns, f.Name)
					}
				}
			}
			if step.Asks() {
				x.Columns = append(x.Columns, piiColumns(p.Schemas[step.Step.LLM.Answer])...)
			}
		}
		return x
	case plan.KindDLQ: // what its rows held is sealed
		return Personal{}
	}
	at := slices.IndexFunc(spec.Sinks, func(s model.Sink) bool { return s.Block == b.Name })
	if at < 0 {
		return Personal{}
	}
	req := rewrite.Of(p, b, spec.Sinks[at].URI)
	req.Mask, req.Fields = true, p.ForViewers(b, b.Mask || spec.Mask)
	x := Personal{Columns: piiColumns(plan.Schema{Fields: req.Fields}), What: "the output " + b.Name, Masked: &req}
	if len(x.Columns) == 0 {
		return Personal{}
	}
	if spec.MaskKey {
		x.KeyOf = spec.Herd
	}
	return x
}

func piiColumns(s plan.Schema) (names []string) {
	for _, f := range s.Fields {
		if f.PII != "" {
			names = append(names, f.Name)
		}
	}
	return names
}
