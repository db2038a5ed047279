package forgetting

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/schedules"
	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// A schedule still needs its inputs, so it gets copies without the subject's rows. That works for plain CSV files with a header
// and for JSON lines. Other inputs are only reported.

const cmdReplaceInput = "forgetting.replace_input"

func replaceInput(tx *barn.Tx, r replacement) error {
	tx.Audit(map[string]string{"herd": r.Herd, "schedule": r.Schedule, "input": r.Block})
	err := schedules.ReplaceInput(tx, r.Herd, r.Schedule, r.Old, schedules.Input{Block: r.Block, Digest: r.With.Digest, Size: r.With.Bytes})
	if err != nil {
		return err
	}
	return cmp.Or(artifacts.Erase(tx, r.Old), recordReplacement(tx, r))
}

func (w *sweep) searchSchedules(ctx context.Context) error {
	all, err := schedules.List(w.start, w.record.Herd)
	if err != nil {
		return err
	}
	for _, s := range all {
		failure := errs.Wrap("schedule "+s.Name, w.searchSchedule(ctx, &s.Definition))
		if err := w.reportFailure(ctx, "", failure, redeployHint(s.Name)); err != nil {
			return err
		}
	}
	return nil
}

func redeployHint(schedule string) string {
	return "deploy schedule " + schedule + " again without the value, and repeat the command"
}

func (w *sweep) searchSchedule(ctx context.Context, d *schedules.Definition) error {
	b, err := w.searchBundle(ctx, d.Bundle)
	if err != nil {
		return err
	}
	if b.mustReport || b.hasName || w.isNamedIn(slices.Collect(maps.Values(d.Params))...) {
		if err := w.reportRemaining("", "schedule "+d.Name, "its code or a parameter has the value; "+redeployHint(d.Name)); err != nil {
			return err
		}
	}
	spec := &model.Spec{Herd: d.Herd, Name: d.Name, BundleDigest: d.Bundle, Params: d.Params}
	spec.Inputs = slicesx.Map(d.Inputs, func(in schedules.Input) model.Input { return model.Input(in) })
	for i := 0; i < len(spec.Inputs) && err == nil; i++ {
		err = w.cleanScheduledInput(ctx, spec, &spec.Inputs[i])
	}
	return err
}

// cleanScheduledInput updates in, which is an element of spec.Inputs.
func (w *sweep) cleanScheduledInput(ctx context.Context, spec *model.Spec, in *model.Input) error {
	p, err := w.runs.MarkedPlan(ctx, w.start, spec)
	if err != nil {
		return err
	}
	found, err := w.searchInput(ctx, p, in.Block, in.Digest)
	if err != nil || found == absent {
		return err
	}
	block := p.Find(in.Block)
	if block == nil {
		return errs.E(errs.Invalid, "", "its plan has no source %s", in.Block)
	}
	fields := fieldsOf(p, in.Block)
	var filter rowFilter
	switch block.Format {
	case "csv", "tsv":
		filter = w.csvFilter(fields)
	case "jsonl":
		filter = lineFilter(func(line []byte) (matchKind, error) {
			cells, _ := (&deadLetter{Original: string(line)}).cells(nil)
			return w.matchInputRow(fields, cells, string(line)), nil
		})
	}
	if filter == nil || found == unreadable {
		return w.reportInput(ctx, p, "", *in, redeployHint(spec.Name))
	}
	n, clean, err := w.copyBlob(ctx, in.Digest, filter, false)
	if err != nil {
		return err
	}
	location := "schedule " + spec.Name + ", input " + in.Block
	if n.mentioned > 0 {
		if err := w.reportRemaining("", location, "the file has the value outside the columns that are marked; "+redeployHint(spec.Name)); err != nil {
			return err
		}
	}
	if n.Dropped == 0 {
		return nil
	}
	r := replacement{Name: metastore.Name{Herd: spec.Herd}, Schedule: spec.Name, Block: in.Block, Old: in.Digest}
	if clean != nil {
		r.With, in.Digest = metastore.File{Digest: clean.Digest, Bytes: clean.Size}, clean.Digest
	}
	after, err := w.runs.MarkedPlan(ctx, w.start, spec)
	if err != nil {
		return err
	}
	if !slices.EqualFunc(fields, fieldsOf(after, in.Block), func(a, b plan.Field) bool { return a.PII == b.PII }) {
		return errs.E(errs.Invalid, "", "a copy of input %s would lose the marks that follow its content", in.Block)
	}
	return w.change(ctx, cmdReplaceInput, r, "", location, "rewritten")
}

// matchInputRow matches a row whose cells are keyed by plan.NormalizeName.
func (s *subject) matchInputRow(fields []plan.Field, cells map[string][]string, text string) matchKind {
	for _, f := range fields {
		if s.searchesField(f) && slices.ContainsFunc(cells[plan.NormalizeName(f.Name)], func(cell string) bool { return s.matchesCell(f, cell) }) {
			return columnMatch
		}
	}
	if len(s.columns) == 0 && s.inNames.Find(text) == pii.AsWord { // With --column, the value is a key that other columns may have too.
		return mentionOnly
	}
	return noMatch
}

// csvFilter keeps the exact bytes of the other records.
func (s *subject) csvFilter(fields []plan.Field) rowFilter {
	return func(file *os.File, out io.Writer) (res tally, _ error) {
		records, header, err := s.openCSV(file, fields)
		if err != nil {
			return res, err
		}
		var copied int64
		copyUpTo := func(end int64) error {
			_, err := io.Copy(out, io.NewSectionReader(file, copied, end-copied))
			return err
		}
		for {
			start := records.InputOffset()
			record, err := records.Read()
			if errors.Is(err, io.EOF) {
				return res, copyUpTo(start)
			} else if err != nil {
				return res, errs.Classify(errs.Invalid, "read input", err)
			}
			cells := map[string][]string{}
			for i, cell := range record[:min(len(record), len(header))] {
				cells[header[i]] = append(cells[header[i]], cell)
			}
			switch s.matchInputRow(fields, cells, strings.Join(record, "\n")) {
			case mentionOnly:
				res.mentioned++
			case columnMatch:
				if err := copyUpTo(start); err != nil {
					return res, err
				}
				copied = records.InputOffset()
				res.Dropped++
			}
		}
	}
}

// openCSV finds the delimiter with which the first line names a column of the source, and returns its normalized names.
func (s *subject) openCSV(file *os.File, fields []plan.Field) (*csv.Reader, []string, error) {
	for _, delimiter := range ",\t;|" {
		records := csv.NewReader(io.NewSectionReader(file, 0, math.MaxInt64))
		records.Comma, records.FieldsPerRecord = delimiter, -1
		names, err := records.Read()
		header := slicesx.Map(names, plan.NormalizeName)
		isNamed := func(f plan.Field) bool { return slices.Contains(header, plan.NormalizeName(f.Name)) }
		isMissed := func(f plan.Field) bool { return s.searchesField(f) && !isNamed(f) }
		if err == nil && slices.ContainsFunc(fields, isNamed) && !slices.ContainsFunc(fields, isMissed) {
			return records, header, nil
		}
	}
	return nil, nil, errs.E(errs.Invalid, "read input", "the file has the value, but its first line does not name the columns")
}
