package odcs

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Custom properties carry what the standard has no field for.
const (
	keyDataset    = "runinkDataset" // HERD/URI
	keyType       = "runinkType"    // where the logical type is less exact
	keyDefault    = "runinkDefault"
	keyEpoch      = "runinkEpoch"
	keyStored     = "runinkStored" // of a time, as plan.Field has it
	keyLayout     = "runinkLayout"
	keyOptional   = "runinkOptional"
	keyPipeline   = "runinkPipeline" // of a quality rule
	keyTerms      = "glossaryTerms"
	keyDeprecated = "deprecated"
	keyPII        = "pii"
	keyMask       = "mask"
)

// Dataset is one schema of a contract, as a catalog sees it.
type Dataset struct {
	Schema string // its name in the contract
	Name   string // HERD/URI; empty if the contract does not say it
	Fields []plan.Field
	About  plan.About
	// Rules are the quality rules of Pipeline. Export writes them, and Describe does not read them.
	Pipeline string
	Rules    []plan.StatedRule
}

type extras []customProperty

func (x extras) value(key string) any {
	if i := slices.IndexFunc(x, func(e customProperty) bool { return e.Property == key }); i >= 0 {
		return x[i].Value
	}
	return nil
}

func (x extras) text(key string) string {
	if v := x.value(key); v != nil {
		return fmt.Sprint(v)
	}
	return ""
}

// element is what schemas and properties say about their meaning.
type element struct {
	Name         string   `yaml:"name"`
	Description  string   `yaml:"description"`
	BusinessName string   `yaml:"businessName"`
	Tags         []string `yaml:"tags"`
	Custom       extras   `yaml:"customProperties"`
}

func (e *element) meaning() plan.Meaning {
	m := plan.Meaning{Description: strings.TrimSpace(e.Description), Tags: e.Tags}
	if e.BusinessName != "" {
		m.Terms = append(m.Terms, e.BusinessName)
	}
	terms, _ := e.Custom.value(keyTerms).([]any)
	for _, t := range terms {
		m.Terms = append(m.Terms, fmt.Sprint(t))
	}
	return m
}

// owner reads a team of version 3.1, or the list of members of version 3.0.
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

type description struct {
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

// Describe returns all schemas of a contract with what they mean. Unlike Read it accepts rules and types that a pipeline
// could not check, and leaves those rules out.
func Describe(data []byte) (all []Dataset, err error) {
	const hint = "a contract is YAML of the Open Data Contract Standard 3.1, with kind: DataContract and apiVersion: v3.1.0"
	var d description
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
		set := Dataset{Schema: s.Name, Name: s.Custom.text(keyDataset), About: plan.About{Owner: string(d.Team), Meaning: s.meaning()}}
		set.About.Description = cmp.Or(set.About.Description, strings.TrimSpace(d.Description.Purpose))
		set.About.Tags = slices.Concat(d.Tags, set.About.Tags)
		if status := strings.ToLower(d.Status); status == "deprecated" || status == "retired" {
			set.About.Deprecated = cmp.Or(s.Custom.text(keyDeprecated), "The contract has the status "+status+".")
		}
		seen := map[string]bool{}
		for _, n := range s.Properties {
			if err := set.addColumn(&n, seen); err != nil {
				return nil, errs.E(errs.Invalid, op, "the property in line %d: %w", n.Line, err).WithHint("each property is a column with a name of its own")
			}
		}
		all = append(all, set)
	}
	return all, nil
}

// Choose returns the schema of a name. The empty name stands for the only schema.
func Choose(all []Dataset, name string) (Dataset, error) {
	var names []string
	for _, d := range all {
		if d.Schema == name || name == "" && len(all) == 1 {
			return d, nil
		}
		names = append(names, d.Schema)
	}
	return Dataset{}, errs.E(errs.NotFound, op, "the contract has no schema %q", name).WithHint("name one behind #: %s", strings.Join(names, ", "))
}

// About returns what a contract that Read has accepted says about the meaning of a schema, or nil if it says nothing.
func About(data []byte, name string) (*plan.About, error) {
	all, err := Describe(data)
	if err != nil {
		return nil, err
	}
	d, err := Choose(all, name)
	if a := d.About; err != nil || a.Owner+a.Deprecated+a.Description == "" && len(a.Tags)+len(a.Terms)+len(a.Columns) == 0 {
		return nil, err
	}
	return &d.About, nil
}

// column is what a property says about its values.
type column struct {
	PhysicalName string         `yaml:"physicalName"`
	LogicalType  string         `yaml:"logicalType"`
	PhysicalType string         `yaml:"physicalType"`
	Options      map[string]any `yaml:"logicalTypeOptions"`
	Required     bool
	Items        *property
	Quality      []validValues
}

// validValues is the quality rule that stands for an enum.
type validValues struct {
	Metric    string `yaml:"metric"`
	MustBe    any    `yaml:"mustBe"`
	Arguments struct {
		Values []any `yaml:"validValues"`
	} `yaml:"arguments"`
	Custom extras `yaml:"customProperties,omitempty"`
}

func (d *Dataset) addColumn(n *yaml.Node, seen map[string]bool) error {
	var both struct {
		element `yaml:",inline"`
		column  `yaml:",inline"`
	}
	if err := n.Decode(&both); err != nil {
		return err
	}
	f, err := both.field(&both.element)
	if err != nil {
		return err
	}
	if f.Name == "" {
		return fmt.Errorf("it has no name")
	}
	if seen[f.Name] {
		return fmt.Errorf("schema %s has column %q twice", d.Schema, f.Name)
	}
	seen[f.Name], d.Fields = true, append(d.Fields, f)
	if m := both.meaning(); len(m.Tags)+len(m.Terms) > 0 {
		if d.About.Columns == nil {
			d.About.Columns = map[string]plan.Meaning{}
		}
		d.About.Columns[f.Name] = plan.Meaning{Tags: m.Tags, Terms: m.Terms}
	}
	return nil
}

func (c *column) field(e *element) (plan.Field, error) {
	f, err := (&property{LogicalType: c.LogicalType, PhysicalType: c.PhysicalType, Items: c.Items}).typed()
	if err != nil { // the type is known only by its name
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
			layout, _ := convert(value, 1)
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
	x := e.Custom
	f.Type, f.Layout, f.Epoch = cmp.Or(x.text(keyType), f.Type), cmp.Or(x.text(keyLayout), f.Layout), x.text(keyEpoch)
	f.Optional = x.value(keyOptional) == true
	if x.value(keyDefault) != nil {
		f.Default = new(x.text(keyDefault))
	}
	err = (&property{Tags: e.Tags, Custom: e.Custom}).personal(&f)
	return f, err
}
