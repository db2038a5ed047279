package forgetting

import (
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/plan"
)

// reportStagedSinks reports where a finished run has written rows of which the cluster has no copy.
func (w *sweep) reportStagedSinks(spec *model.Spec, st *model.State, p *plan.Plan) error {
	for _, sink := range spec.Sinks {
		b := p.Find(sink.Block)
		if !sink.Staged && !sink.KeepsCopy || b == nil {
			continue
		}
		schema, _ := p.SchemaOf(b)
		if !w.searchesSchema(schema) {
			continue
		}
		if slices.Contains(st.StagedLeft, sink.Block) {
			const text = "the run may have left unfinished uploads or unreferenced files; remove them in the external system, and then delete the run"
			if err := w.reportRemaining(spec.ID, sink.URI, text); err != nil {
				return err
			}
		}
		if !st.HasCommitted() || sink.KeepsCopy {
			continue
		}
		if err := w.reportPublished(spec, sink, b, schema); err != nil {
			return err
		}
	}
	return nil
}

func (w *sweep) reportPublished(spec *model.Spec, sink model.Sink, b *plan.Block, schema plan.Schema) error {
	namesFiles := func(f plan.Field) bool { return w.searchesField(f) && slices.Contains(b.Files, f.Name) }
	if slices.ContainsFunc(schema.Fields, namesFiles) {
		text := "the run's manifest lists the files of sink " + b.Name + ", which are named after personal data; remove it with `runink delete " + spec.ID + "`"
		if err := w.reportRemaining(spec.ID, sink.URI, text); err != nil {
			return err
		}
	}
	name := spec.Name + " " + b.Name + " " + sink.URI
	if w.reportedSinks[name] {
		return nil
	}
	w.reportedSinks[name] = true
	return w.send(&v1.ForgetResponse{Run: spec.ID, Place: sink.URI, Remains: noCopyOf(b)})
}

// noCopyOf tells the user about a sink whose rows are only in its external system.
func noCopyOf(sink *plan.Block) string {
	return "the cluster keeps no copy of the rows that sink " + sink.Name + " has published; search for the person in the external system"
}
