package odcs

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// ReadStrict is like Read, for the answer of a step. Members must have exactly their types, unlisted members are
// rejected, and a rule that cannot be enforced is an error.
func ReadStrict(data []byte, name string) ([]plan.Field, error) {
	return (&memberReader{}).readColumns(data, name)
}

// readColumns turns the properties and items of each nested column into a rule of package member. A column holds
// personal data if any part of it does.
func (r *memberReader) readColumns(data []byte, name string) ([]plan.Field, error) {
	o, err := findSchema(data, name)
	if err != nil {
		return nil, err
	}
	fields, err := o.fields()
	if err != nil {
		return nil, err
	}
	for i, p := range o.Properties {
		if err := r.addRule(&fields[i], p); err != nil && r.loose {
			r.unenforced = append(r.unenforced, fmt.Errorf("all members of %s: %w", p.Name, err))
		} else if err != nil {
			return nil, errs.E(errs.Invalid, op, "property %s of %s: %w", p.Name, o.Name, err)
		}
	}
	return fields, nil
}

func (r *memberReader) addRule(f *plan.Field, p property) error {
	if p.Items == nil && p.Properties.IsZero() {
		return nil
	}
	r.column, r.count = f, 0
	spec, err := r.read(p)
	if err != nil {
		return err
	}
	if items := spec.Items; f.Type != "json" && (items == nil || items.Pattern == nil && items.Min+items.Max == "") {
		return nil // The type of the column says all.
	}
	if shape := shapeOf(spec); !r.loose && f.Stored == "" && f.Type == "json" && len(shape.Of) > 0 {
		f.Stored = shape.StoredAs(f.Type)
	}
	text, err := json.Marshal(spec)
	if err == nil {
		f.Rules = append(f.Rules, plan.Rule{Name: member.RuleName, Args: []string{string(text)}})
	}
	return err
}

// shapeOf returns the types that queries and sinks give to the parts of a value.
func shapeOf(spec *member.Spec) plan.Shape {
	shape := plan.Shape{Field: logicalTypes[spec.Type]}
	switch {
	case spec.Items != nil:
		shape.Type, shape.Of = plan.List, []plan.Shape{shapeOf(spec.Items)}
	case spec.Type == "array" || spec.Decimal != "":
		shape.Type = "json"
	case spec.Layout != "" && spec.Layout != cmp.Or(shape.Layout, time.RFC3339):
		shape.Field = logicalTypes["string"]
	}
	for _, m := range spec.Members {
		child := shapeOf(m)
		child.Name = m.Name
		shape.Type, shape.Of = plan.Struct, append(shape.Of, child)
	}
	return shape
}

type memberReader struct {
	column     *plan.Field
	count      int
	loose      bool
	unenforced []error
}

func (r *memberReader) read(p property) (_ *member.Spec, err error) {
	if r.count++; r.count > member.MaxParts {
		return nil, fmt.Errorf("it has more than %d members", member.MaxParts)
	}
	var marks plan.Field
	unsupported := []error{p.readPII(&marks)}
	r.column.PII = cmp.Or(r.column.PII, marks.PII)
	if r.count > 1 && (len(p.Quality) > 0 || p.Unique.Value == "true") {
		unsupported = append(unsupported, errors.New("quality and unique are not supported on a member; make the member a column"))
	}
	spec, dropped := supportedSpec(p)
	for _, err := range append(unsupported, dropped...) {
		if err != nil && !r.loose {
			return nil, fmt.Errorf("member %q: %w", p.Name, err)
		} else if err != nil {
			r.unenforced = append(r.unenforced, fmt.Errorf("member %q of %s: %w", p.Name, r.column.Name, err))
		}
	}
	spec.Loose = r.loose
	if p.Items != nil {
		p.Items.Name = "items"
		spec.Items, err = r.read(*p.Items)
		return spec, err
	}
	var properties []property
	if err := p.Properties.Decode(&properties); err != nil {
		return nil, err
	}
	for _, child := range properties {
		m, err := r.read(child)
		if err != nil {
			return nil, err
		}
		spec.Members = append(spec.Members, m)
	}
	return spec, nil
}

// supportedSpec returns the rules of p that can be enforced, without those of its parts, and an error for each other rule.
func supportedSpec(p property) (spec *member.Spec, dropped []error) {
	options := p.Options
	p.Options, p.Items, p.Custom = map[string]any{}, nil, nil
	spec, err := specOf(p)
	if err != nil {
		return &member.Spec{Name: p.column(), Type: "object", Required: p.Required}, []error{err}
	}
	for key, value := range mapsx.Sorted(options) {
		p.Options[key] = value
		if wider, err := specOf(p); err != nil {
			dropped = append(dropped, err)
			delete(p.Options, key)
		} else {
			spec = wider
		}
	}
	return spec, dropped
}

func specOf(p property) (*member.Spec, error) {
	f, err := p.field()
	if err != nil {
		return nil, err
	}
	spec := &member.Spec{Name: f.Name, Type: p.LogicalType, Required: !f.Nullable}
	if _, exact := plan.Scale(f.Type); exact {
		spec.Decimal = f.Type
	}
	if f.Type == "time" {
		spec.Layout = cmp.Or(f.Layout, time.RFC3339)
	}
	for _, rule := range f.Rules {
		switch rule.Name {
		case "min":
			spec.Min = json.Number(rule.Args[0])
		case "max":
			spec.Max = json.Number(rule.Args[0])
		case "pattern":
			spec.Pattern, err = regexp.Compile(rule.Args[0])
		}
	}
	return spec, err
}
