package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// State describes what a block stores in checkpoints. After a pipeline is modified, a block reuses its checkpointed
// state if its name, its Shape and the Origins that both versions have are unchanged. Entries may be removed from Fields.
//
// Shape and Fields are stored and compared with those of later runs, so their wording must not change.
type State struct {
	Shape  string   `json:"shape"`
	Fields []string `json:"fields,omitempty"`
	// Rows is true if a source may store rows as well as positions.
	Rows bool `json:"rows,omitempty"`
	// Origins holds a digest of each entry of OriginTracer.OriginsOf, with the run's parameters. It requires state version 6.
	Origins map[string]string `json:"origins,omitempty"`
}

const positionsPrefix = "positions in "

// IsSourcePosition reports whether the state is only the read position of a source.
func (s State) IsSourcePosition() bool { return !s.Rows && strings.HasPrefix(s.Shape, positionsPrefix) }

const changelogInfix = " and a changelog of "

const incrementalPrefix = "incremental "

// IsIncremental reports whether the state is that of an incremental step.
func (s State) IsIncremental() bool { return strings.HasPrefix(s.Shape, incrementalPrefix) }

// HasColumn reports whether the state depends on the named column. It searches the "(name type, …)" lists in Shape
// and Fields.
func (s State) HasColumn(name string) bool {
	text := s.Shape + strings.Join(s.Fields, "")
	return strings.Contains(text, "("+name+" ") || strings.Contains(text, ", "+name+" ")
}

// StateOf describes the checkpointed state of a streaming source or of a step with time-based state (see Timed). It
// returns nil for any other block. The result may contain ${param}.
func (p *Plan) StateOf(b *Block) *State {
	if b.Kind == KindSource && b.IsStreaming() {
		name := b.URI
		if b.Connector != nil && !b.Flow.Polled { // Omit the server's address, because positions remain valid on another server of the same system.
			name = Scheme(b.URI) + " " + cmp.Or(b.Connector.Name, b.URI)
		}
		switch {
		case b.Flow.Changelog:
			name += changelogInfix + FormatFields(p.Schemas[b.Out].Fields, nil)
		case b.StoresRows() && b.SharedLog() == "": // The position in a log records which tables are stored.
			name += " and the last row of each key"
		}
		return &State{Shape: positionsPrefix + name, Rows: b.StoresRows()}
	}
	st := b.Step
	if st == nil || st.Timed == nil {
		return nil
	}
	in, t := p.Schemas[b.In[0]].Fields, st.Timed
	if t.Incremental {
		shape := fmt.Sprintf("%s%s %s of", incrementalPrefix, st.Kind, t.Derivation)
		for _, name := range b.In {
			shape += " " + FormatFields(p.Schemas[name].Fields, nil)
		}
		return &State{Shape: shape}
	}
	shape, keys := []string{string(st.Kind)}, st.Key
	for _, on := range st.On {
		keys = append(slices.Clip(keys), on.Left+"="+on.Right)
	}
	if len(keys) > 0 {
		shape = append(shape, "by "+FormatFields(in, keys))
	}
	if t.Window != "" {
		shape = append(shape, fmt.Sprintf("in %s windows of %s", t.Window, t.FormatLength(t.Size)))
	}
	if t.Window == Sliding {
		shape = append(shape, "every "+t.FormatLength(t.Every))
	}
	if t.Zone != "" {
		shape = append(shape, "in "+t.Zone)
	}
	if t.Within != nil {
		shape = append(shape, fmt.Sprintf("within %s", *t.Within))
	}
	if t.Ordered {
		shape = append(shape, "in time order")
	}
	for _, column := range t.Times {
		shape = append(shape, "with time="+column.Column)
	}
	s := &State{}
	switch {
	case st.Kind == StepAggregate:
		for _, e := range st.Exprs {
			s.Fields = append(s.Fields, strings.TrimSpace(fmt.Sprintf("%s %s = %s %s", e.Name, e.Type, e.Expr, t.Reads[e.Name])))
		}
	case st.Kind == StepJoin:
		shape = append(shape, st.JoinKind, "of "+FormatFields(in, nil), "and "+FormatFields(p.Schemas[b.In[1]].Fields, nil))
	case st.Kind == StepCountKeys && st.With != "":
		shape = append(shape, "in "+st.With)
	case t.Ordered:
		shape = append(shape, fmt.Sprintf("last %d by %s", t.History, st.By), "of "+FormatFields(in, nil))
	case len(st.By) > 0:
		shape = append(shape, fmt.Sprintf("first %d by %s", st.N, st.By), "of "+FormatFields(in, nil))
	case st.Kind == StepDistinct && len(keys) == 0:
		shape = append(shape, "of "+FormatFields(in, nil))
	}
	s.Shape = strings.Join(shape, " ")
	return s
}

// FormatFields formats the named fields and their types as "(name type, …)". If names is nil, it formats all fields.
func FormatFields(fields []Field, names []string) string {
	var list []string
	for i := 0; names == nil && i < len(fields); i++ {
		list = append(list, fields[i].Name+" "+fields[i].Type)
	}
	for _, name := range names {
		column, _, _ := strings.Cut(name, "=")
		if at := FieldIndex(fields, column); at >= 0 {
			list = append(list, name+" "+fields[at].Type)
		}
	}
	return "(" + strings.Join(list, ", ") + ")"
}
