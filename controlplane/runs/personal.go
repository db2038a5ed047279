package runs

import (
	"context"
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

// PersonalIn returns what personal data a blob holds, as the plan of a run marks it. ok is false if the blob is not the
// run's bundle, one of its inputs or a part that it wrote.
func (m *Manager) PersonalIn(ctx context.Context, r model.Reader, run, digest string) (_ Personal, ok bool, err error) {
	spec, st, err := m.tables.Run(r, "read run", run)
	if err != nil || digest == spec.BundleDigest {
		return Personal{}, err == nil, err
	}
	var blocks []string
	for _, in := range spec.Inputs {
		if in.Digest == digest {
			blocks = append(blocks, in.Block)
		}
	}
	all, err := m.tables.AllSlices(r, run)
	if err != nil {
		return Personal{}, false, err
	}
	var parts []model.Part
	for _, s := range all {
		parts = append(parts, s.Parts...)
	}
	for _, o := range st.Outputs {
		parts = append(parts, o.Parts...)
	}
	for _, part := range parts {
		if part.Digest == digest {
			blocks = append(blocks, part.Block)
		}
	}
	if len(blocks) == 0 {
		return Personal{}, false, nil
	}
	p, err := m.Plan(ctx, spec.BundleDigest)
	if err != nil {
		return Personal{}, false, err
	}
	// An output can have the very bytes of an input, or of another output. Then the form that gives most counts.
	var found Personal
	for _, name := range blocks {
		b := p.Find(name)
		if b == nil {
			continue
		}
		if x := personalOf(p, spec, b); len(x.Columns) == 0 {
			return x, true, nil
		} else if found.Masked == nil {
			found, ok = x, true
		}
	}
	return found, ok, nil
}

func personalOf(p *plan.Plan, spec *model.Spec, b *plan.Block) Personal {
	schema, _ := p.SchemaOf(b)
	switch b.Kind {
	case plan.KindSource: // an input, or the list of what a connector reads, which can hold keys
		return Personal{Columns: piiColumns(schema), What: "the input of " + b.Name}
	case plan.KindAnnotations: // their subjects are hashes, by which a guess can be confirmed
		x := Personal{What: "the file of annotations"}
		for _, step := range p.Blocks {
			if step.Annotates != nil {
				x.Columns = append(x.Columns, piiColumns(p.Schemas[step.Annotates.Reads])...)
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
