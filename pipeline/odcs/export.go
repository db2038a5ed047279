package odcs

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
)

type exportedDocument struct {
	APIVersion string            `yaml:"apiVersion"`
	Kind       string            `yaml:"kind"`
	ID         string            `yaml:"id"`
	Version    string            `yaml:"version"`
	Status     string            `yaml:"status"`
	Team       map[string]string `yaml:"team,omitempty"`
	Schema     []exportedElement `yaml:"schema"`
}

// exportedElement is a schema or a property in an exported contract.
type exportedElement struct {
	Name         string            `yaml:"name,omitempty"`
	Description  string            `yaml:"description,omitempty"`
	LogicalType  string            `yaml:"logicalType,omitempty"`
	PhysicalType string            `yaml:"physicalType,omitempty"`
	Items        *exportedElement  `yaml:"items,omitempty"`
	Options      map[string]any    `yaml:"logicalTypeOptions,omitempty"`
	Required     bool              `yaml:"required,omitempty"`
	Tags         []string          `yaml:"tags,omitempty"`
	Quality      []any             `yaml:"quality,omitempty"`
	Custom       customProperties  `yaml:"customProperties,omitempty"`
	Properties   []exportedElement `yaml:"properties,omitempty"`
}

func (e *exportedElement) addCustom(key, value string) {
	if value != "" {
		e.Custom = append(e.Custom, customProperty{key, value})
	}
}

func newExportedElement(name string, m plan.Documentation) exportedElement {
	e := exportedElement{Name: name, Description: m.Description, Tags: m.Tags}
	if len(m.Terms) > 0 {
		e.Custom = customProperties{{keyTerms, m.Terms}}
	}
	return e
}

// Export encodes a catalog dataset as a contract that Describe can read back. pipelineType translates type names
// reported by other tools into pipeline types.
func Export(d Dataset, version int, pipelineType func(typ string) string) ([]byte, error) {
	doc := exportedDocument{APIVersion: "v3.1.0", Kind: "DataContract", ID: d.Name, Version: fmt.Sprintf("%d.0.0", version), Status: "active"}
	if d.About.Deprecated != "" {
		doc.Status = "deprecated"
	}
	if d.About.Owner != "" {
		doc.Team = map[string]string{"name": d.About.Owner}
	}
	schema := newExportedElement(d.Schema, d.About.Documentation)
	schema.addCustom(keyDataset, d.Name)
	schema.addCustom(keyDeprecated, d.About.Deprecated)
	for _, f := range d.Fields {
		m := d.About.Columns[f.Name]
		m.Description = cmp.Or(m.Description, f.Doc)
		p := newExportedElement(f.Name, m)
		p.setType(&f, pipelineType(f.Type))
		if spec, err := member.Of(&f); err != nil {
			return nil, errs.E(errs.Invalid, "write contract", "%w", err).WithHint("import a valid contract for the dataset")
		} else if spec != nil {
			p.setParts(spec)
		}
		schema.Properties = append(schema.Properties, p)
	}
	schema.setQuality(&d)
	for i := range d.Fields { // after setQuality, so that the pipeline's rules keep their names and no enum is repeated
		schema.Properties[i].setRules(&d.Fields[i])
	}
	doc.Schema = []exportedElement{schema}
	var b bytes.Buffer
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	if err := cmp.Or(enc.Encode(doc), enc.Close()); err != nil {
		return nil, errs.E(errs.Internal, "write contract", "%w", err)
	}
	return b.Bytes(), nil
}

var integerType = lazyregexp.New(`^u?int(8|16|32|64)?$`)

func (e *exportedElement) setType(f *plan.Field, typ string) {
	e.Options = map[string]any{}
	elem, list := plan.Element(typ)
	scale, exact := plan.Scale(typ)
	switch {
	case list:
		e.LogicalType, e.Items = "array", &exportedElement{LogicalType: logicalTypeOf(elem)}
	case exact:
		e.LogicalType, e.PhysicalType = "number", fmt.Sprintf("decimal(%d,%d)", (&plan.Field{Type: typ, Stored: f.Stored}).Digits(), scale)
	case logicalTypeOf(typ) != "integer" || integerType().MatchString(typ):
		e.LogicalType = logicalTypeOf(typ)
	default:
		e.PhysicalType = f.Type
	}
	if typ == "time" && f.Layout != "" {
		if !strings.Contains(f.Layout, "15") {
			e.LogicalType = "date"
		}
		if format, ok := convertDateFormat(f.Layout, 0); ok {
			e.Options["format"] = format
		} else {
			e.addCustom(keyLayout, f.Layout)
		}
	}
	if e.LogicalType != "" && f.Type != logicalTypes[e.LogicalType].Type && (f.Type != typ || !list && !exact) {
		e.addCustom(keyType, f.Type)
	}
	e.addCustom(keyEpoch, f.Epoch)
}

// setParts adds the members or the items of a nested value.
func (e *exportedElement) setParts(spec *member.Spec) {
	e.LogicalType = spec.Type
	if spec.Items != nil {
		e.Items = new(exportedPart("", spec.Items))
	}
	for _, m := range spec.Members {
		e.Properties = append(e.Properties, exportedPart(m.Name, m))
	}
}

func exportedPart(name string, spec *member.Spec) exportedElement {
	e, base := exportedElement{Name: name}, logicalTypes[spec.Type]
	f := plan.Field{Type: cmp.Or(spec.Decimal, base.Type, "json"), Nullable: !spec.Required, Rules: spec.Rules()}
	if spec.Layout != cmp.Or(base.Layout, time.RFC3339) {
		f.Layout = spec.Layout
	}
	e.setType(&f, f.Type)
	e.setParts(spec)
	e.setRules(&f)
	return e
}

// setRules adds a field's rules to its property. It omits limits on durations, which the standard cannot express.
func (e *exportedElement) setRules(f *plan.Field) {
	e.Required = !f.Nullable || slices.ContainsFunc(f.Rules, func(r plan.Rule) bool { return r.Name == "required" })
	for _, r := range f.Rules {
		limit := map[string]string{"min": "minimum", "max": "maximum"}[r.Name]
		switch {
		case len(r.Args) == 0:
		case r.Name == "pattern" && e.LogicalType == "string":
			e.Options["pattern"] = r.Args[0]
		case r.Name == "enum":
			q := validValues{Metric: "invalidValues", MustBe: 0}
			for _, v := range r.Args {
				q.Arguments.Values = append(q.Arguments.Values, e.value(v))
			}
			if !e.hasEnum(q.Arguments.Values) {
				e.Quality = append(e.Quality, q)
			}
		case limit != "" && slices.Contains([]string{"integer", "number", "date", "timestamp"}, e.LogicalType):
			e.Options[limit] = e.value(r.Args[0])
		}
	}
	e.addCustom(keyPII, f.PII)
	e.addCustom(keyMask, f.Mask)
	if f.Optional {
		e.Custom = append(e.Custom, customProperty{keyOptional, true})
	}
	if f.Default != nil {
		e.Custom = append(e.Custom, customProperty{keyDefault, *f.Default})
	}
}

// value converts a rule argument to a YAML value of the column's type. A number keeps its original digits.
func (e *exportedElement) value(text string) any {
	if b, err := strconv.ParseBool(text); err == nil && e.LogicalType == "boolean" {
		return b
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil && (e.LogicalType == "integer" || e.LogicalType == "number") {
		return &yaml.Node{Kind: yaml.ScalarNode, Value: text}
	}
	return text
}
