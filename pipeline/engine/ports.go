package engine

import (
	"encoding/base64"
	"strings"
	"unicode/utf8"

	"github.com/runink/runink/internal/deadletter"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/vector"
)

// portRows collects the rows that a block rejects in one chunk, for the step that reads them. Their columns are
// plan.RejectedFields.
type portRows struct {
	to   *edge
	rows vector.Batch
	made *inst // gives the rows their origins
}

// portBytes is how much text the rows of a port may hold before they go on.
const portBytes = 1 << 20

// toPort adds a rejected row to those that wait for an edge.
func (w *worker) toPort(e *edge, r *deadletter.Row) error {
	var p *portRows
	for _, other := range w.ports {
		if other.to == e {
			p = other
		}
	}
	if p == nil {
		p = &portRows{to: e, made: &inst{w: w}}
		w.ports = append(w.ports, p)
	}
	p.add(r)
	if p.rows.Len < w.r.piece && p.rows.Size() < portBytes {
		return nil
	}
	return p.send(w)
}

func (p *portRows) add(r *deadletter.Row) {
	var why, original, encoded string
	if r.Err != nil {
		why = strings.ToValidUTF8(r.Err.Error(), "\uFFFD")
	}
	if utf8.Valid(r.Original) {
		original = string(r.Original)
	} else {
		encoded = base64.StdEncoding.EncodeToString(r.Original)
	}
	const offset = 6
	texts := [...]string{r.Kind, r.Rule, r.Field, r.Step, r.Source, r.File, offset: "", why, original, encoded}
	row := p.rows.Len
	if row == 0 {
		p.rows.Reset(len(texts), 0)
		for i, f := range plan.RejectedFields() {
			p.rows.Own(i).Reset(vector.TypeOf(f.Type).Kind, 0)
		}
	}
	p.rows.Len++
	for i, v := range p.rows.Cols {
		switch v.Resize(row + 1); {
		case i == offset && r.Offset >= 0:
			v.N[row] = r.Offset
		case texts[i] == "":
			v.SetNull(row)
		default:
			v.SetString(row, texts[i])
		}
	}
}

func (p *portRows) send(w *worker) error {
	if p.rows.Len == 0 {
		return nil
	}
	p.made.makes(&p.rows, p.to.To, plan.RejectedFields(), p.made.Position(p.rows.Len))
	err := w.push(p.to, &p.rows)
	p.rows.Len = 0
	return err
}

// emptyPorts ends a chunk. The rows of one port can make later blocks reject rows.
func (w *worker) emptyPorts() error {
	for i := 0; i < len(w.ports); i++ {
		if p := w.ports[i]; p.rows.Len > 0 {
			if err := p.send(w); err != nil {
				return err
			}
			i = -1
		}
	}
	return w.spreadRest()
}
