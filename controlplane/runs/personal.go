package runs

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/plan"
)

// PersonalData describes the personal data in one of a run's blobs.
type PersonalData struct {
	// Columns lists the PII columns that the blob exposes: it either contains their unmasked values or was derived
	// from those values. Columns is empty if there are none. For a bundle, it names what may hold such values.
	Columns []string
	// Description describes the blob for users, for example "the input of orders".
	Description string
	// Masked is the request that produces a masked copy. It is nil if the blob has no masked form.
	Masked *rewrite.Request
	// MaskKeyHerd is the herd whose masking key the copy needs. It is set only if the copy contains tokens.
	MaskKeyHerd string
}

// blobUse describes how one block of a run uses a blob.
type blobUse struct {
	PersonalData
	input  bool
	masked []string // PII columns that a sink already masked when writing
}

// PersonalDataIn returns the personal data in a blob that viewers must not see, according to the plans of the given
// runs. If the runs disagree, the strictest run is used; in a tie, the first. ok is false if the blob is neither the
// bundle nor an output of any of the runs. ok is also false if the runs use the blob only as an input, because an
// input may have columns that its contract does not list.
func (m *Manager) PersonalDataIn(ctx context.Context, r barn.Reader, runs []string, digest string) (_ PersonalData, ok bool, err error) {
	var uses []blobUse
	for _, run := range runs {
		spec, st, err := m.tables.Run(r, "read run", run)
		if err != nil {
			return PersonalData{}, false, err
		}
		if digest == spec.BundleDigest {
			e, err := m.ExposureOf(ctx, r, spec)
			if err != nil || !e.IsPersonal() {
				return PersonalData{}, err == nil, err
			}
			return PersonalData{Columns: []string{"the literals of its code"}, Description: "the bundle"}, true, nil
		}
		runUses, err := m.usesOf(ctx, r, spec, st, digest)
		if err != nil {
			return PersonalData{}, false, err
		}
		uses = append(uses, runUses...)
	}
	x, ok := strictest(uses)
	return x, ok, nil
}

// strictest combines the uses of one blob. The result hides every column that any of the uses marks as PII.
func strictest(uses []blobUse) (x PersonalData, ok bool) {
	marked, masked := map[string]bool{}, map[string]bool{}
	for _, u := range uses {
		for _, c := range u.masked {
			masked[c] = true
		}
	}
	for _, u := range uses {
		for _, c := range u.Columns {
			if !u.input || !masked[c] { // An input's contract marks a column as PII even if the writer has masked it.
				marked[c], x.Description = true, cmp.Or(x.Description, u.Description)
			}
		}
		ok = ok || !u.input
	}
	if len(marked) == 0 {
		return PersonalData{}, ok
	}
	for _, u := range uses {
		if u.Masked != nil && len(u.Columns) == len(marked) {
			return u.PersonalData, true
		}
	}
	x.Columns = slices.Sorted(maps.Keys(marked))
	return x, ok
}

func (m *Manager) usesOf(ctx context.Context, r barn.Reader, spec *model.Spec, st model.State, digest string) (uses []blobUse, err error) {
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
	p, err := m.planOfOutputs(ctx, r, spec)
	if err != nil {
		return nil, err
	}
	for _, name := range blocks {
		b := p.built.Find(name)
		if b == nil {
			continue
		}
		u := blobUse{input: b.Kind == plan.KindSource, masked: p.built.MaskedColumns(b, spec.Mask)}
		u.PersonalData = personalOf(p.marked, spec, b, u.masked)
		uses = append(uses, u)
	}
	return uses, nil
}

func personalOf(p *plan.Plan, spec *model.Spec, b *plan.Block, masked []string) PersonalData {
	schema, _ := p.SchemaOf(b)
	switch b.Kind {
	case plan.KindSource: // an input, or a connector's listing, which can contain keys
		return PersonalData{Columns: piiColumns(schema), Description: "the input of " + b.Name}
	case plan.KindAnnotations: // annotation subjects are hashes, which can confirm a guessed value
		x := PersonalData{Description: "the annotations file"}
		suspected := map[string]bool{} // Plans from earlier releases do not mark these columns.
		for c := range p.SuspectedPII() {
			suspected[c.Field] = true
		}
		for _, step := range p.Blocks {
			if step.Annotates != nil {
				for _, f := range p.Schemas[step.Annotates.Reads].Fields {
					if f.PII != "" || suspected[f.Name] {
						x.Columns = append(x.Columns, f.Name)
					}
				}
			}
			if step.UsesLLM() {
				x.Columns = append(x.Columns, piiColumns(p.Schemas[step.Step.LLM.Answer])...)
			}
		}
		return x
	case plan.KindDLQ: // the content of rejected rows is sealed
		return PersonalData{}
	}
	sinkIndex := slices.IndexFunc(spec.Sinks, func(s model.Sink) bool { return s.Block == b.Name })
	if sinkIndex < 0 {
		return PersonalData{}
	}
	if b.IsOnlyStaged() { // A manifest has file names and statistics from the rows, and no masked form.
		return PersonalData{Columns: piiColumns(plan.Schema{Fields: p.FieldsForViewers(b, masked)}), Description: "the manifest of " + b.Name}
	}
	req := rewrite.NewRequest(p, b, spec.Sinks[sinkIndex].URI)
	req.Mask, req.Fields = true, p.FieldsForViewers(b, masked)
	x := PersonalData{Columns: piiColumns(plan.Schema{Fields: req.Fields}), Description: "the output " + b.Name, Masked: &req}
	if len(x.Columns) == 0 {
		return PersonalData{}
	}
	if spec.MaskKey {
		x.MaskKeyHerd = spec.Herd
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
