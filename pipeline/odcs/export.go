package odcs

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

type exportedDocument struct {
	APIVersion string            `yaml:"apiVersion"`
	Kind       string            `yaml:"kind"`
	ID         string            `yaml:"id"`
	Version    string            `yaml:"version"`
	Status     string            `yaml:"status"`
	Team       map[string]string `yaml:"team,omitempty"`
	Schema     []exported        `yaml:"schema"`
}

// exported is a schema or a property.
type exported struct {
	Name         string         `yaml:"name,omitempty"`
	Description  string         `yaml:"description,omitempty"`
	LogicalType  string         `yaml:"logicalType,omitempty"`
	PhysicalType string         `yaml:"physicalType,omitempty"`
	Items        *exported      `yaml:"items,omitempty"`
	Options      map[string]any `yaml:"logicalTypeOptions,omitempty"`
	Required     bool           `yaml:"required,omitempty"`
	Tags         []string       `yaml:"tags,omitempty"`
	Quality      []any          `yaml:"quality,omitempty"`
	Custom       extras         `yaml:"customProperties,omitempty"`
	Properties   []exported     `yaml:"properties,omitempty"`
}

func (e *exported) add(key, value string) {
	if value != "" {
		e.Custom = append(e.Custom, customProperty{key, value})
	}
}

func exportedMeaning(name string, m plan.Meaning) exported {
	e := exported{Name: name, Description: m.Description, Tags: m.Tags}
	if len(m.Terms) > 0 {
		e.Custom = extras{{keyTerms, m.Terms}}
	}
	return e
}

// Export writes a dataset of the catalog as a contract that Describe reads back. own translates the types that other tools
// have reported into those of pipelines.
func Export(d Dataset, version int, own func(typ string) string) ([]byte, error) {
	doc := exportedDocument{APIVersion: "v3.1.0", Kind: "DataContract", ID: d.Name, Version: fmt.Sprintf("%d.0.0", version), Status: "active"}
	if d.About.Deprecated != "" {
		doc.Status = "deprecated"
	}
	if d.About.Owner != "" {
		doc.Team = map[string]string{"name": d.About.Owner}
	}
	schema := exportedMeaning(d.Schema, d.About.Meaning)
	schema.add(keyDataset, d.Name)
	schema.add(keyDeprecated, d.About.Deprecated)
	for _, f := range d.Fields {
		m := d.About.Columns[f.Name]
		m.Description = cmp.Or(m.Description, f.Doc)
		p := exportedMeaning(f.Name, m)
		p.setType(&f, own(f.Type))
		schema.Properties = append(schema.Properties, p)
	}
	schema.setQuality(&d)
	for i := range d.Fields { // after the quality rules, whose names would else be taken
		schema.Properties[i].setRules(&d.Fields[i])
	}
	doc.Schema = []exported{schema}
	var b bytes.Buffer
	enc := yaml.NewEncoder(&b)
	enc.SetIndent(2)
	if err := cmp.Or(enc.Encode(doc), enc.Close()); err != nil {
		return nil, errs.E(errs.Internal, "write contract", "%w", err)
	}
	return b.Bytes(), nil
}

var integerType = regexp.MustCompile(`^u?int(8|16|32|64)?$`)

func (e *exported) setType(f *plan.Field, typ string) {
	e.Options = map[string]any{}
	elem, list := plan.Element(typ)
	scale, exact := plan.Scale(typ)
	switch {
	case list:
		e.LogicalType, e.Items = "array", &exported{LogicalType: logical(elem)}
	case exact:
		e.LogicalType, e.PhysicalType = "number", fmt.Sprintf("decimal(%d,%d)", plan.Digits(typ), scale)
	case logical(typ) != "integer" || integerType.MatchString(typ):
		e.LogicalType = logical(typ)
	default:
		e.PhysicalType = f.Type
	}
	if typ == "time" && f.Layout != "" {
		if !strings.Contains(f.Layout, "15") {
			e.LogicalType = "date"
		}
		if format, ok := convert(f.Layout, 0); ok {
			e.Options["format"] = format
		} else {
			e.add(keyLayout, f.Layout)
		}
	}
	if e.LogicalType != "" && f.Type != types[e.LogicalType].Type && (f.Type != typ || !list && !exact) {
		e.add(keyType, f.Type)
	}
	e.add(keyEpoch, f.Epoch)
}

// setRules leaves out the limits of durations, for which the standard has no place.
func (e *exported) setRules(f *plan.Field) {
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
	e.add(keyPII, f.PII)
	e.add(keyMask, f.Mask)
	if f.Optional {
		e.Custom = append(e.Custom, customProperty{keyOptional, true})
	}
	if f.Default != nil {
		e.Custom = append(e.Custom, customProperty{keyDefault, *f.Default})
	}
}

// value writes the argument of a rule in the column's type. A number keeps the digits that it was given.
func (e *exported) value(text string) any {
	if b, err := strconv.ParseBool(text); err == nil && e.LogicalType == "boolean" {
		return b
	}
	if _, err := strconv.ParseFloat(text, 64); err == nil && (e.LogicalType == "integer" || e.LogicalType == "number") {
		return &yaml.Node{Kind: yaml.ScalarNode, Value: text}
	}
	return text
}
