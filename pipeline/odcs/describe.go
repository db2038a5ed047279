package odcs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
)

// Custom property keys, for information that has no field in the standard.
const (
	keyDataset    = "runinkDataset" // HERD/URI
	keyType       = "runinkType"    // the exact type, if the logical type is less precise
	keyDefault    = "runinkDefault"
	keyEpoch      = "runinkEpoch"
	keyStored     = "runinkStored" // storage format of a timestamp; see plan.Field.Stored
	keyShape      = "runinkShape"  // a scalar plan.Shape; unlike keyType, it applies to pipelines
	keyLayout     = "runinkLayout"
	keyOptional   = "runinkOptional"
	keyPipeline   = "runinkPipeline" // the pipeline that a quality rule belongs to
	keyTerms      = "glossaryTerms"
	keyDeprecated = "deprecated"
	keyPII        = "pii"
	keyMask       = "mask"
)

// Dataset is the catalog's view of one schema in a contract.
type Dataset struct {
	Schema string // the schema's name in the contract
	Name   string // HERD/URI; empty if the contract does not specify it
	Fields []plan.Field
	About  plan.About
	// Rules holds the quality rules of Pipeline. Export writes them, but Describe does not read them back.
	Pipeline string
	Rules    []plan.StatedRule
}

type customProperties []customProperty

func (x customProperties) value(key string) any {
	if i := slices.IndexFunc(x, func(e customProperty) bool { return e.Property == key }); i >= 0 {
		return x[i].Value
	}
	return nil
}

func (x customProperties) text(key string) string {
	if v := x.value(key); v != nil {
		return fmt.Sprint(v)
	}
	return ""
}

// element holds the descriptive metadata that schemas and properties have in common.
type element struct {
	Name         string           `yaml:"name"`
	Description  string           `yaml:"description"`
	BusinessName string           `yaml:"businessName"`
	Tags         []string         `yaml:"tags"`
	Custom       customProperties `yaml:"customProperties"`
}

func (e *element) documentation() plan.Documentation {
	m := plan.Documentation{Description: strings.TrimSpace(e.Description), Tags: e.Tags}
	if e.BusinessName != "" {
		m.Terms = append(m.Terms, e.BusinessName)
	}
	terms, _ := e.Custom.value(keyTerms).([]any)
	for _, t := range terms {
		m.Terms = append(m.Terms, fmt.Sprint(t))
	}
	return m
}

// owner is decoded from a team (version 3.1) or from a list of members (version 3.0).
type owner string

// UnmarshalYAML implements yaml.Unmarshaler.
func (o *owner) UnmarshalYAML(n *yaml.Node) (err error) {
	var team struct {
		Name    string
		Members []struct {
			Username, Role string
			DateOut        string `yaml:"dateOut"`
		}
	}
	if n.Kind == yaml.SequenceNode {
		err = n.Decode(&team.Members)
	} else {
		err = n.Decode(&team)
	}
	*o = owner(team.Name)
	for _, m := range team.Members {
		if strings.Contains(strings.ToLower(m.Role), "owner") && m.DateOut == "" {
			*o = owner(m.Username)
			break
		}
	}
	return err
}

type describedDocument struct {
	APIVersion  string `yaml:"apiVersion"`
	Kind        string
	Status      string
	Tags        []string
	Team        owner
	Description struct{ Purpose string }
	Schema      []struct {
		element    `yaml:",inline"`
		Properties []yaml.Node
	}
}

// Describe returns all schemas of a contract with their descriptive metadata. Unlike Read, it does not fail on
// unsupported rules and types. Unsupported rules are omitted.
func Describe(data []byte) (datasets []Dataset, err error) {
	const hint = "write the contract as Open Data Contract Standard 3.1 YAML, with kind: DataContract and apiVersion: v3.1.0"
	var d describedDocument
	if err := yaml.Unmarshal(data, &d); err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithHint(hint)
	}
	if d.Kind != "DataContract" || !strings.HasPrefix(d.APIVersion, "v3.") {
		return nil, errs.E(errs.Invalid, op, "the file has kind %q and apiVersion %q", d.Kind, d.APIVersion).WithHint(hint)
	}
	if len(d.Schema) == 0 {
		return nil, errs.E(errs.Invalid, op, "the contract has no schema").WithField("schema").WithHint("add a schema with a name and properties")
	}
	for _, s := range d.Schema {
		dataset := Dataset{Schema: s.Name, Name: s.Custom.text(keyDataset), About: plan.About{Owner: string(d.Team), Documentation: s.documentation()}}
		dataset.About.Description = cmp.Or(dataset.About.Description, strings.TrimSpace(d.Description.Purpose))
		dataset.About.Tags = slices.Concat(d.Tags, dataset.About.Tags)
		if status := strings.ToLower(d.Status); status == "deprecated" || status == "retired" {
			dataset.About.Deprecated = cmp.Or(s.Custom.text(keyDeprecated), "The contract has the status "+status+".")
		}
		seen := map[string]bool{}
		for _, n := range s.Properties {
			if err := dataset.addColumn(&n, seen); err != nil {
				return nil, errs.E(errs.Invalid, op, "property on line %d: %w", n.Line, err).WithHint("give each property a unique name, because each one is a column")
			}
		}
		datasets = append(datasets, dataset)
	}
	return datasets, nil
}

// Choose returns the schema with the given name. An empty name selects the only schema if there is just one.
func Choose(datasets []Dataset, name string) (Dataset, error) {
	var names []string
	for _, d := range datasets {
		if d.Schema == name || name == "" && len(datasets) == 1 {
			return d, nil
		}
		names = append(names, d.Schema)
	}
	return Dataset{}, errs.E(errs.NotFound, op, "the contract has no schema %q", name).WithHint("specify one of these schemas after #: %s", strings.Join(names, ", "))
}

// About returns the descriptive metadata of a schema, or nil if it has none. The contract must be valid for Read.
func About(data []byte, name string) (*plan.About, error) {
	datasets, err := Describe(data)
	if err != nil {
		return nil, err
	}
	d, err := Choose(datasets, name)
	if a := d.About; err != nil || a.Owner+a.Deprecated+a.Description == "" && len(a.Tags)+len(a.Terms)+len(a.Columns) == 0 {
		return nil, err
	}
	return &d.About, nil
}

// column holds the parts of a property that describe its values.
type column struct {
	PhysicalName string         `yaml:"physicalName"`
	LogicalType  string         `yaml:"logicalType"`
	PhysicalType string         `yaml:"physicalType"`
	Options      map[string]any `yaml:"logicalTypeOptions"`
	Required     bool
	Items        *property
	Properties   yaml.Node
	Quality      []validValues
}

// validValues is the quality rule that represents an enum.
type validValues struct {
	Metric    string `yaml:"metric"`
	MustBe    any    `yaml:"mustBe"`
	Arguments struct {
		Values []any `yaml:"validValues"`
	} `yaml:"arguments"`
	Custom customProperties `yaml:"customProperties,omitempty"`
}

func (d *Dataset) addColumn(n *yaml.Node, seen map[string]bool) error {
	var prop struct {
		element `yaml:",inline"`
		column  `yaml:",inline"`
	}
	if err := n.Decode(&prop); err != nil {
		return err
	}
	f, err := prop.field(&prop.element)
	if err != nil {
		return err
	}
	if f.Name == "" {
		return fmt.Errorf("name is required")
	}
	if seen[f.Name] {
		return fmt.Errorf("schema %s has duplicate column %q", d.Schema, f.Name)
	}
	seen[f.Name], d.Fields = true, append(d.Fields, f)
	if m := prop.documentation(); len(m.Tags)+len(m.Terms) > 0 {
		mapsx.Set(&d.About.Columns, f.Name, plan.Documentation{Tags: m.Tags, Terms: m.Terms})
	}
	return nil
}

func (c *column) field(e *element) (plan.Field, error) {
	f, err := (&property{LogicalType: c.LogicalType, PhysicalType: c.PhysicalType, Items: c.Items}).fieldType()
	if err != nil { // unsupported type: keep its name only
		f = plan.Field{Type: cmp.Or(c.PhysicalType, c.LogicalType)}
	}
	f.Name, f.Doc, f.Nullable = cmp.Or(c.PhysicalName, e.Name), e.Description, !c.Required
	if c.Required {
		f.Rules = append(f.Rules, plan.Rule{Name: "required"})
	}
	for _, key := range slices.Sorted(maps.Keys(c.Options)) {
		switch value := fmt.Sprint(c.Options[key]); {
		case key == "pattern":
			f.Rules = append(f.Rules, plan.Rule{Name: key, Args: []string{value}})
		case key == "minimum" || key == "maximum":
			f.Rules = append(f.Rules, plan.Rule{Name: key[:3], Args: []string{value}})
		case key == "format" && f.Type == "time":
			layout, _ := convertDateFormat(value, 1)
			f.Layout = cmp.Or(layout, value)
		}
	}
	for _, q := range c.Quality {
		if q.Metric == "invalidValues" && q.MustBe == 0 && len(q.Arguments.Values) > 0 && q.Custom.value(keyPipeline) == nil {
			rule := plan.Rule{Name: "enum"}
			for _, v := range q.Arguments.Values {
				rule.Args = append(rule.Args, fmt.Sprint(v))
			}
			f.Rules = append(f.Rules, rule)
		}
	}
	custom := e.Custom
	f.Type, f.Layout, f.Epoch = cmp.Or(custom.text(keyType), f.Type), cmp.Or(custom.text(keyLayout), f.Layout), custom.text(keyEpoch)
	f.Optional = custom.value(keyOptional) == true
	if custom.value(keyDefault) != nil {
		f.Default = new(custom.text(keyDefault))
	}
	err = (&property{Tags: e.Tags, Custom: e.Custom}).readPII(&f)
	nested := property{Name: f.Name, LogicalType: c.LogicalType, Required: c.Required, Items: c.Items, Properties: c.Properties}
	_ = (&memberReader{loose: true}).addRule(&f, nested) // Describe omits unsupported rules. Read warns about them.
	return f, err
}
