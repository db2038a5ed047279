// Package odcs reads and writes contracts in the Open Data Contract Standard 3.1
// (github.com/bitol-io/open-data-contract-standard). It handles the columns of a contract's schemas. It ignores
// prices, roles and service levels, which do not affect a pipeline.
package odcs

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/plan"
)

// document holds the parts of a contract that this package uses.
type document struct {
	APIVersion string         `yaml:"apiVersion"`
	Kind       string         `yaml:"kind"`
	ID         string         `yaml:"id"`
	Version    string         `yaml:"version"`
	Status     string         `yaml:"status"`
	Schema     []schemaObject `yaml:"schema"`
}

type schemaObject struct {
	Name         string      `yaml:"name"`
	PhysicalName string      `yaml:"physicalName,omitempty"`
	Properties   []property  `yaml:"properties"`
	Quality      []yaml.Node `yaml:"quality,omitempty"`
}

type property struct {
	Name         string           `yaml:"name,omitempty"`
	PhysicalName string           `yaml:"physicalName,omitempty"`
	LogicalType  string           `yaml:"logicalType"`
	PhysicalType string           `yaml:"physicalType,omitempty"`
	Items        *property        `yaml:"items,omitempty"`
	Properties   yaml.Node        `yaml:"properties,omitempty"`
	Options      map[string]any   `yaml:"logicalTypeOptions,omitempty"`
	Required     bool             `yaml:"required,omitempty"`
	Unique       yaml.Node        `yaml:"unique,omitempty"`
	Quality      []yaml.Node      `yaml:"quality,omitempty"`
	Description  string           `yaml:"description,omitempty"`
	Tags         []string         `yaml:"tags,omitempty"`
	Custom       []customProperty `yaml:"customProperties,omitempty"`
}

type customProperty struct {
	Property string `yaml:"property"`
	Value    any    `yaml:"value"`
}

// column returns the property's column name in the data.
func (p *property) column() string { return cmp.Or(p.PhysicalName, p.Name) }

// readPII sets the personal data attributes of f. The standard has no keys for them, so they come from the tag pii
// and the custom properties pii and mask.
func (p *property) readPII(f *plan.Field) error {
	if slices.ContainsFunc(p.Tags, func(tag string) bool { return strings.EqualFold(tag, "pii") }) {
		f.PII = "personal"
	}
	for _, c := range p.Custom {
		switch value := fmt.Sprint(c.Value); {
		case c.Property == "pii" && (value == "true" || c.Value == nil || value == ""):
			f.PII = "personal"
		case c.Property == "pii" && value != "false":
			f.PII = value
		case c.Property == "mask" && !slices.Contains([]string{pii.Hash, pii.Redact, pii.Tokenize}, value):
			return fmt.Errorf("invalid mask %q: must be hash, redact or tokenize", value)
		case c.Property == "mask":
			f.Mask = value
		}
	}
	return nil
}

const op = "read contract"

// Read returns the columns of the named schema in a contract. An empty name selects the only schema. Use Rules to
// get the schema's quality rules.
//
// Read returns an error for an unsupported constraint, because users would otherwise rely on a rule that is not
// enforced. Those on a member of a nested column are returned as unenforced.
func Read(data []byte, name string) (fields []plan.Field, unenforced []error, err error) {
	r := &memberReader{loose: true}
	fields, err = r.readColumns(data, name)
	return fields, r.unenforced, err
}

// OptionalItems returns the list columns of a schema whose items are not marked as required.
func OptionalItems(data []byte, name string) (columns []string, err error) {
	o, err := findSchema(data, name)
	if err != nil {
		return nil, err
	}
	for _, p := range o.Properties {
		if p.Items != nil && !p.Items.Required {
			columns = append(columns, p.column())
		}
	}
	return columns, nil
}

func findSchema(data []byte, name string) (*schemaObject, error) {
	var d document
	if err := yaml.Unmarshal(data, &d); err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithHint("write the contract as Open Data Contract Standard 3.1 YAML")
	}
	if d.Kind != "DataContract" || !strings.HasPrefix(d.APIVersion, "v3.") {
		return nil, errs.E(errs.Invalid, op, "unsupported kind %q or apiVersion %q", d.Kind, d.APIVersion).WithHint("set kind: DataContract and apiVersion: v3.1.0")
	}
	var names []string
	for _, o := range d.Schema {
		names = append(names, o.Name)
		if o.Name != name && (name != "" || len(d.Schema) != 1) {
			continue
		}
		return &o, nil
	}
	return nil, errs.E(errs.NotFound, op, "schema %q not found", name).WithHint("specify one of these schemas after #: %s", strings.Join(names, ", "))
}

func (o *schemaObject) fields() ([]plan.Field, error) {
	if len(o.Properties) == 0 {
		return nil, errs.E(errs.Invalid, op, "schema %s has no properties", o.Name).WithHint("add a property for each column")
	}
	var out []plan.Field
	seen := map[string]bool{}
	for _, p := range o.Properties {
		f, err := p.field()
		if err != nil {
			return nil, errs.E(errs.Invalid, op, "property %s of %s: %w", p.Name, o.Name, err).WithField(p.Name)
		}
		if seen[f.Name] {
			return nil, errs.E(errs.Invalid, op, "schema %s has duplicate column %q", o.Name, f.Name).WithHint("rename one of them")
		}
		seen[f.Name], out = true, append(out, f)
	}
	return out, nil
}

// logicalTypes maps the supported logical types to column types.
var logicalTypes = map[string]plan.Field{
	"string": {Type: "string"}, "integer": {Type: "int64"}, "number": {Type: "float64"}, "boolean": {Type: "bool"},
	"date": {Type: "time", Layout: "2006-01-02"}, "timestamp": {Type: "time"}, "object": {Type: "json"},
}

// decimalType matches the physical types that mark a number as exact.
var decimalType = lazyregexp.New(`(?i)^(?:decimal|numeric)\(\s*(\d+)\s*,\s*(\d+)\s*\)$`)

// precision returns the arguments of an exact number's physical type. digits is -1 if they are too large to parse.
func (p *property) precision() (digits, scale int, isDecimal bool) {
	m := decimalType().FindStringSubmatch(p.PhysicalType)
	if m == nil || p.LogicalType != "number" {
		return 0, 0, false
	}
	digits, err := strconv.Atoi(m[1])
	scale, scaleErr := strconv.Atoi(m[2])
	if err != nil || scaleErr != nil {
		return -1, 0, true
	}
	return digits, scale, true
}

// fieldType returns a field that has only the type information of the property's column.
func (p *property) fieldType() (plan.Field, error) {
	if text := customProperties(p.Custom).text(keyShape); text != "" {
		s, ok := plan.ParseShape(text)
		if !ok || len(s.Of) > 0 {
			return plan.Field{}, fmt.Errorf("%s: %q is not a type such as int32 or duration[us clock]", keyShape, text)
		}
		return s.Field, nil
	}
	if p.LogicalType == "array" {
		if p.Items == nil {
			return plan.Field{Type: "json"}, nil
		}
		f, err := p.Items.fieldType()
		if _, ok := plan.Element("[]" + f.Type); err == nil && ok {
			return plan.Field{Type: "[]" + f.Type}, nil
		}
		return plan.Field{Type: "json"}, err
	}
	f, ok := logicalTypes[p.LogicalType]
	if !ok {
		return f, fmt.Errorf("logicalType %q is not supported", p.LogicalType)
	}
	digits, scale, isDecimal := p.precision()
	if !isDecimal {
		return f, nil
	}
	if plan.DecimalOf(digits, scale) == "" {
		return f, fmt.Errorf("physicalType %s: a decimal has at most %d digits", p.PhysicalType, plan.WideDigits)
	}
	return plan.Field{Type: plan.DecimalOf(digits, scale)}, nil
}

func (p *property) field() (plan.Field, error) {
	f, err := p.fieldType()
	if err != nil {
		return f, err
	}
	f.Name, f.Doc, f.Nullable = p.column(), p.Description, !p.Required
	if f.Name == "" {
		return f, fmt.Errorf("name is required")
	}
	if err := p.readPII(&f); err != nil {
		return f, err
	}
	for _, c := range p.Custom {
		if c.Property != keyStored {
			continue
		}
		var ok bool
		if f.Stored, ok = plan.ParseStored(f.Type, fmt.Sprint(c.Value)); !ok {
			return f, fmt.Errorf("%s: %v is not valid for type %s; a timestamp takes a unit and a zone, such as ms or \"ns local\"", keyStored, c.Value, f.Type)
		}
	}
	if p.Required {
		f.Rules = append(f.Rules, plan.Rule{Name: "required"})
	}
	for _, key := range slices.Sorted(func(yield func(string) bool) {
		for k := range p.Options {
			if !yield(k) {
				return
			}
		}
	}) {
		value := fmt.Sprint(p.Options[key])
		switch {
		case key == "pattern" && f.Type == "string":
			f.Rules = append(f.Rules, plan.Rule{Name: "pattern", Args: []string{value}})
		case (key == "minimum" || key == "maximum") && f.Type != "string" && f.Type != "time" && f.Type != "json" && f.Type[0] != '[':
			f.Rules = append(f.Rules, plan.Rule{Name: key[:3], Args: []string{value}})
		case key == "format" && f.Type == "time":
			layout, ok := convertDateFormat(value, 1)
			if !ok {
				return f, fmt.Errorf("format %q is not supported", value)
			}
			f.Layout = layout
		case key == "format":
			// This is a hint such as int32 or email, not a rule.
		default:
			return f, fmt.Errorf("logicalTypeOptions.%s is not supported", key)
		}
	}
	return f, nil
}

// dateParts pairs the layout elements of package time with the equivalent patterns of the JDK's DateTimeFormatter,
// which the standard uses for formats. Longer elements come first.
var dateParts = [][2]string{
	{"Z07:00", "XXX"}, {"2006", "yyyy"}, {"Jan", "MMM"}, {"01", "MM"}, {"02", "dd"}, {"15", "HH"}, {"04", "mm"}, {"05", "ss"}, {"000", "SSS"}, {"T", "'T'"}, {"2", "d"}, {"1", "M"},
}

// convertDateFormat translates between the two notations in dateParts. from is 0 if format is a Go layout and 1 if
// it is a JDK pattern. ok is false if format contains an unknown element.
func convertDateFormat(format string, from int) (out string, ok bool) {
	for format != "" {
		part := -1
		for i, p := range dateParts {
			if strings.HasPrefix(format, p[from]) {
				part = i
				break
			}
		}
		if part < 0 {
			if !strings.ContainsRune(" -/.:,", rune(format[0])) {
				return "", false
			}
			out, format = out+format[:1], format[1:]
			continue
		}
		out, format = out+dateParts[part][1-from], format[len(dateParts[part][from]):]
	}
	return out, true
}

// logicalTypeOf returns the standard's logical type for a plan type.
func logicalTypeOf(typ string) string {
	switch typ {
	case "string", "duration": // the standard has no duration type
		return "string"
	case "bool":
		return "boolean"
	case "float32", "float64":
		return "number"
	case "time":
		return "timestamp"
	case "json":
		return "object"
	}
	return "integer"
}

// Write returns a contract with one schema that has the given columns.
func Write(name string, fields []plan.Field) ([]byte, error) {
	o := schemaObject{Name: name}
	for _, f := range fields {
		p := property{Name: f.Name, Required: !f.Nullable, Description: f.Doc}
		elem, list := plan.Element(f.Type)
		scale, exact := plan.Scale(f.Type)
		switch {
		case list:
			p.LogicalType, p.Items = "array", &property{LogicalType: logicalTypeOf(elem)}
		case exact:
			p.LogicalType, p.PhysicalType = "number", fmt.Sprintf("decimal(%d,%d)", f.Digits(), scale)
		default:
			p.LogicalType = logicalTypeOf(f.Type)
		}
		if !list && !exact && logicalTypes[p.LogicalType].Type != f.Type {
			p.Custom = append(p.Custom, customProperty{keyShape, f.Shape().String()})
		} else if f.Stored != "" {
			p.Custom = append(p.Custom, customProperty{keyStored, f.Stored})
		}
		if f.Type == "time" {
			if f.Layout != "" && !strings.Contains(f.Layout, "15") {
				p.LogicalType = "date"
			}
			if f.Layout != "" && f.Layout != "2006-01-02" {
				format, ok := convertDateFormat(f.Layout, 0)
				if !ok {
					return nil, errs.E(errs.Unimplemented, "write contract", "column %q has the unsupported time format %q", f.Name, f.Layout).WithHint("write the contract as a Go struct")
				}
				p.Options = map[string]any{"format": format}
			}
		}
		o.Properties = append(o.Properties, p)
	}
	return yaml.Marshal(document{APIVersion: "v3.1.0", Kind: "DataContract", ID: name, Version: "1.0.0", Status: "draft", Schema: []schemaObject{o}})
}
