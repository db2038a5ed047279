package engine

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/runink/runink/internal/annotation"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pii"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk"
)

// annotator is the Runner of a step that annotates.
type annotator interface {
	// annotated returns the annotations of the last Run, in the order of the rows.
	annotated() []remark
}

// remark is an annotation that does not name its dataset yet. Without a key it does not name its record either.
type remark struct {
	annotation.Annotation
	origin sdk.Origin
	values []byte // what the step has read of the row
	masked []byte // the same with masks, if the record is named by its content and has pii columns
}

// cells are the columns that a step reads of a row (plan.Annotates.Reads), as JSON.
type cells struct {
	line   []byte
	byName map[string]json.RawMessage
}

// cellsOf makes the function that reads the cells of a row. Its error rejects the row.
func cellsOf[In, Read any](typ *RowType[Read], project func(*In, *Read)) func(*In) (cells, error) {
	return func(row *In) (c cells, err error) {
		var read Read
		project(row, &read)
		if c.line, err = typ.ToJSON(nil, &read); err != nil {
			return c, err
		}
		return c, json.Unmarshal(c.line, &c.byName)
	}
}

// text returns a cell without the quotes of JSON. ok is false for null.
func (c cells) text(column string) (text string, ok bool) {
	raw := c.byName[column]
	if json.Unmarshal(raw, &text) != nil {
		text = string(raw)
	}
	return text, string(raw) != "null"
}

// masked returns a copy of the cells in which the pii columns have the text of their masks.
func (c cells) masked(env *Env, fields []plan.Field) cells {
	out := cells{line: []byte{'{'}, byName: maps.Clone(c.byName)}
	for i, f := range fields {
		if text, ok := c.text(f.Name); ok && f.PII != "" {
			out.byName[f.Name] = appendString(nil, env.Masked(f.Mask, text))
		}
		if i > 0 {
			out.line = append(out.line, ',')
		}
		out.line = append(append(appendString(out.line, f.Name), ':'), out.byName[f.Name]...)
	}
	out.line = append(out.line, '}')
	return out
}

// recordNames names records by their key, and finds the subjects that they belong to.
type recordNames struct {
	env    *Env
	block  *plan.Block
	fields []plan.Field
}

func newRecordNames(env *Env, b *plan.Block) recordNames {
	return recordNames{env, b, env.plan.Schemas[b.Annotates.Reads].Fields}
}

func isPII(f plan.Field) bool { return f.PII != "" }

// subjects returns pii.Subject of the row's pii columns, and of annotation.KeyPart of the columns keys.
func (n recordNames) subjects(c cells, keys []string) []string {
	var out []string
	for _, f := range n.fields {
		text, _ := c.text(f.Name)
		if text != "" && f.PII != "" {
			out = append(out, pii.Subject(text))
		}
		if text != "" && slices.Contains(keys, f.Name) {
			out = append(out, pii.Subject(annotation.KeyPart(f.Name, text)))
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// key returns the name of a row such as "day=2024-05-01,shop=4", or "" if the step has no key. A null is its column's
// name alone. hide gives the text that stands for the value of a pii column.
func (n recordNames) key(c cells, hide func(f plan.Field, text string) string) string {
	var parts []string
	for _, name := range n.block.Annotates.Key {
		text, ok := c.text(name)
		if i := slices.IndexFunc(n.fields, func(f plan.Field) bool { return f.Name == name && isPII(f) }); i >= 0 {
			text = hide(n.fields[i], text)
		}
		if ok {
			name = annotation.KeyPart(name, text)
		}
		parts = append(parts, name)
	}
	return strings.Join(parts, ",")
}

// about completes an annotation with the row that it was made of.
func (n recordNames) about(a annotation.Annotation, c cells, origin sdk.Origin) remark {
	a.Step, a.Subjects = n.block.Name, n.subjects(c, nil)
	x := remark{Annotation: a, origin: origin, values: c.line}
	if a.Ref.Kind != annotation.OnRecord {
		return x
	}
	x.Ref.Record = n.key(c, func(f plan.Field, text string) string {
		if f.PII == plan.UnknownPII { // a guess changes only what viewers get
			return text
		}
		return pii.Subject(text)
	})
	if !slices.ContainsFunc(n.fields, isPII) {
		return x
	}
	if key := n.key(c, func(f plan.Field, text string) string { return n.env.Masked(f.Mask, text) }); key != x.Ref.Record {
		x.Masked.Record = key
	}
	if x.Ref.Record == "" && origin.Offset < 0 {
		x.masked = c.masked(n.env, n.fields).line
	}
	return x
}

// protectAnswer masks the pii columns of a model's answer for viewers, and adds their values to the subjects.
func (n recordNames) protectAnswer(x *remark) error {
	fields := n.env.plan.Schemas[n.block.Step.LLM.Answer].Fields
	if !slices.ContainsFunc(fields, isPII) {
		return nil
	}
	var answer cells
	if err := json.Unmarshal(x.Value, &answer.byName); err != nil {
		return errs.E(errs.Internal, "mask an answer", "%w", err)
	}
	x.Masked.Value = answer.masked(n.env, fields).line
	x.Subjects = append(x.Subjects, recordNames{fields: fields}.subjects(answer, nil)...)
	return nil
}

// dataset returns what annotations call the dataset of a step's rows.
func (r *Run) dataset(b *block) (string, error) {
	name := b.Annotates.Dataset
	if uri := r.job.Datasets[name]; uri != "" {
		return uri, nil
	}
	if from := r.g.plan.Find(name); from != nil && from.Kind == plan.KindSource {
		return r.job.Env.Expand(from.URI)
	}
	return "step:" + r.g.plan.Name + "/" + name, nil
}

// position names a record without a key: by its offset, which dead letters also use, or else by its content.
func (r *Run) position(m *sdk.Head, x *remark) string {
	if x.origin.Offset < 0 {
		return byContent(x.values)
	}
	file, at := r.files.find(m.Source, x.origin.Offset)
	if file == "" {
		return fmt.Sprintf("@offset=%d", at)
	}
	return fmt.Sprintf("@file=%s,@offset=%d", url.PathEscape(file), at)
}

func byContent(values []byte) string {
	sum := sha256.Sum256(values)
	return fmt.Sprintf("@content=%x", sum[:12])
}

// annotate writes a step's annotations to the run's output of annotations.
func (w *worker) annotate(b *block, m *sdk.Head, remarks []remark) error {
	const op = "write annotation"
	to := w.r.g.annotations
	if to == nil {
		return errs.E(errs.Internal, op, "the slice has no output for annotations")
	}
	dataset, err := w.r.dataset(b)
	if err != nil {
		return err
	}
	s, d := w.slot(to.exit).(*byteSlot), w.delta(to)
	at := len(s.buf)
	for i := range remarks {
		x := &remarks[i]
		if x.Ref.Kind != annotation.OnRun {
			x.Ref.Dataset = dataset
		}
		if x.Ref.Kind == annotation.OnRecord && x.Ref.Record == "" {
			x.Ref.Record = w.r.position(m, x)
		}
		if x.masked != nil {
			x.Masked.Record = byContent(x.masked)
		}
		if err := x.Check(); err != nil {
			return errs.E(errs.Invalid, op, "%w", err)
		}
		line, err := json.Marshal(&x.Annotation)
		if err != nil {
			return errs.E(errs.Invalid, op, "%w", err)
		}
		if len(line) >= annotation.MaxLine {
			return errs.E(errs.Invalid, op, "it has %d bytes, and the limit is %d", len(line), annotation.MaxLine).WithHint("use a shorter value or key")
		}
		s.buf = append(append(s.buf, line...), '\n')
	}
	n := int64(len(remarks))
	s.rows, d.in, d.out, d.bytes = s.rows+n, d.in+n, d.out+n, d.bytes+int64(len(s.buf)-at)
	return w.held.add(w.res, len(s.buf)-at)
}
