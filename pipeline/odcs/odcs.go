// Package odcs reads and writes contracts in the Open Data Contract Standard 3.1
// (github.com/bitol-io/open-data-contract-standard): the columns of one of its schemas. Prices,
// roles and service levels are none of a pipeline's business and are left alone.
package odcs

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pii"
	"github.com/runink/runink/internal/plan"
)

// document is what of a contract counts here.
type document struct {
	APIVersion string   `yaml:"apiVersion"`
	Kind       string   `yaml:"kind"`
	ID         string   `yaml:"id"`
	Version    string   `yaml:"version"`
	Status     string   `yaml:"status"`
	Schema     []object `yaml:"schema"`
}

type object struct {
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

// column is the name that the property has in the data.
func (p *property) column() string { return cmp.Or(p.PhysicalName, p.Name) }

// personal reads the marks of personal data, for which the standard has no keys: the tag pii, and the custom properties
// pii and mask.
func (p *property) personal(f *plan.Field) error {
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
			return fmt.Errorf("its mask is %q, and the masks are hash, redact and tokenize", value)
		case c.Property == "mask":
			f.Mask = value
		}
	}
	return nil
}

const op = "read contract"

// Read returns the columns of a schema of a contract, by its name; "" is the only one. What a
// contract asks of its values and this version cannot check is an error: a rule that nobody
// enforces would be trusted. Rules returns its quality rules.
func Read(data []byte, name string) ([]plan.Field, error) {
	o, err := find(data, name)
	if err != nil {
		return nil, err
	}
	return o.fields()
}

func find(data []byte, name string) (*object, error) {
	var d document
	if err := yaml.Unmarshal(data, &d); err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithHint("a contract is YAML as the Open Data Contract Standard 3.1 has it")
	}
	if d.Kind != "DataContract" || !strings.HasPrefix(d.APIVersion, "v3.") {
		return nil, errs.E(errs.Invalid, op, "kind %q, apiVersion %q", d.Kind, d.APIVersion).WithHint("a contract has kind: DataContract and apiVersion: v3.1.0")
	}
	var names []string
	for _, o := range d.Schema {
		names = append(names, o.Name)
		if o.Name != name && (name != "" || len(d.Schema) != 1) {
			continue
		}
		return &o, nil
	}
	return nil, errs.E(errs.NotFound, op, "no schema %q", name).WithHint("name one behind #: %s", strings.Join(names, ", "))
}

func (o *object) fields() ([]plan.Field, error) {
	if len(o.Properties) == 0 {
		return nil, errs.E(errs.Invalid, op, "schema %s has no properties", o.Name).WithHint("each column is one of its properties")
	}
	var out []plan.Field
	seen := map[string]bool{}
	for _, p := range o.Properties {
		f, err := p.field()
		if err != nil {
			return nil, errs.E(errs.Invalid, op, "property %s of %s: %w", p.Name, o.Name, err).WithField(p.Name)
		}
		if seen[f.Name] {
			return nil, errs.E(errs.Invalid, op, "schema %s has column %q twice", o.Name, f.Name).WithHint("rename one of them")
		}
		seen[f.Name], out = true, append(out, f)
	}
	return out, nil
}

// types are the logical types that a column can have.
var types = map[string]plan.Field{
	"string": {Type: "string"}, "integer": {Type: "int64"}, "number": {Type: "float64"}, "boolean": {Type: "bool"},
	"date": {Type: "time", Layout: "2006-01-02"}, "timestamp": {Type: "time"}, "object": {Type: "json"},
}

// decimal is how a number says that it is exact, in its physical type.
var decimal = regexp.MustCompile(`(?i)^(?:decimal|numeric)\(\s*(\d+)\s*,\s*(\d+)\s*\)$`)

// typed finds the type of a property's column.
func (p *property) typed() (plan.Field, error) {
	if p.LogicalType == "array" {
		if p.Items == nil {
			return plan.Field{Type: "json"}, nil
		}
		f, err := p.Items.typed()
		if _, ok := plan.Element("[]" + f.Type); err == nil && ok {
			return plan.Field{Type: "[]" + f.Type}, nil
		}
		return plan.Field{Type: "json"}, err
	}
	f, ok := types[p.LogicalType]
	if !ok {
		return f, fmt.Errorf("logicalType %q is not built", p.LogicalType)
	}
	m := decimal.FindStringSubmatch(p.PhysicalType)
	if m == nil || p.LogicalType != "number" {
		return f, nil
	}
	digits, err := strconv.Atoi(m[1])
	scale, serr := strconv.Atoi(m[2])
	if err != nil || serr != nil || plan.DecimalOf(digits, scale) == "" {
		return f, fmt.Errorf("physicalType %s: a decimal has at most %d digits", p.PhysicalType, plan.WideDigits)
	}
	return plan.Field{Type: plan.DecimalOf(digits, scale)}, nil
}

func (p *property) field() (plan.Field, error) {
	f, err := p.typed()
	if err != nil {
		return f, err
	}
	f.Name, f.Doc, f.Nullable = p.column(), p.Description, !p.Required
	if f.Name == "" {
		return f, fmt.Errorf("it has no name")
	}
	if err := p.personal(&f); err != nil {
		return f, err
	}
	for _, c := range p.Custom {
		if c.Property != keyStored {
			continue
		}
		var ok bool
		if f.Stored, ok = plan.ParseStored(f.Type, fmt.Sprint(c.Value)); !ok {
			return f, fmt.Errorf("%s: %v does not fit the type %s; a timestamp takes a unit and a zone, such as ms or \"ns local\"", keyStored, c.Value, f.Type)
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
			layout, ok := convert(value, 1)
			if !ok {
				return f, fmt.Errorf("format %q is not built", value)
			}
			f.Layout = layout
		case key == "format":
			// A hint such as int32 or email, not a rule.
		default:
			return f, fmt.Errorf("logicalTypeOptions.%s is not built", key)
		}
	}
	return f, nil
}

// dateParts are those of layouts of package time, and the ones of the JDK's DateTimeFormatter
// that mean the same, in which the standard writes formats. Longer ones come first.
var dateParts = [][2]string{
	{"Z07:00", "XXX"}, {"2006", "yyyy"}, {"Jan", "MMM"}, {"01", "MM"}, {"02", "dd"}, {"15", "HH"}, {"04", "mm"}, {"05", "ss"}, {"000", "SSS"}, {"T", "'T'"}, {"2", "d"}, {"1", "M"},
}

// convert writes a format in the other way: from is 0 for a layout of package time. ok is
// false where it has a part that is not known.
func convert(format string, from int) (out string, ok bool) {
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

// logical is the standard's name of a plan type.
func logical(typ string) string {
	switch typ {
	case "string", "duration": // the standard has no durations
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

// Write makes a contract of columns.
func Write(name string, fields []plan.Field) ([]byte, error) {
	o := object{Name: name}
	for _, f := range fields {
		p := property{Name: f.Name, Required: !f.Nullable, Description: f.Doc}
		elem, list := plan.Element(f.Type)
		scale, exact := plan.Scale(f.Type)
		switch {
		case list:
			p.LogicalType, p.Items = "array", &property{LogicalType: logical(elem)}
		case exact:
			p.LogicalType, p.PhysicalType = "number", fmt.Sprintf("decimal(%d,%d)", f.Digits(), scale)
		default:
			p.LogicalType = logical(f.Type)
		}
		if f.Stored != "" && f.Type != "duration" { // which is text in a contract
			p.Custom = append(p.Custom, customProperty{keyStored, f.Stored})
		}
		if f.Type == "time" {
			if f.Layout != "" && !strings.Contains(f.Layout, "15") {
				p.LogicalType = "date"
			}
			if f.Layout != "" && f.Layout != "2006-01-02" {
				format, ok := convert(f.Layout, 0)
				if !ok {
					return nil, errs.E(errs.Unimplemented, "write contract", "times of column %q in the form %q", f.Name, f.Layout).WithHint("write the contract as a Go struct")
				}
				p.Options = map[string]any{"format": format}
			}
		}
		o.Properties = append(o.Properties, p)
	}
	return yaml.Marshal(document{APIVersion: "v3.1.0", Kind: "DataContract", ID: name, Version: "1.0.0", Status: "draft", Schema: []object{o}})
}
