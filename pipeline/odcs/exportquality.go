package odcs

import (
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/plan"
)

// exportedRule is either a quality rule that Rules can read back, or a text-only description of a rule.
type exportedRule struct {
	Name           string           `yaml:"name"`
	Type           string           `yaml:"type,omitempty"`
	Description    string           `yaml:"description,omitempty"`
	Metric         string           `yaml:"metric,omitempty"`
	Arguments      map[string]any   `yaml:"arguments,omitempty"`
	Engine         string           `yaml:"engine,omitempty"`
	Implementation map[string]any   `yaml:"implementation,omitempty"`
	Operator       map[string]any   `yaml:",inline"`
	Unit           string           `yaml:"unit,omitempty"`
	Severity       string           `yaml:"severity"`
	Custom         customProperties `yaml:"customProperties"`
}

// MarshalYAML implements yaml.Marshaler. The encoder writes the operator last, so MarshalYAML moves it before the
// unit.
func (x exportedRule) MarshalYAML() (any, error) {
	type plain exportedRule
	var n yaml.Node
	if err := n.Encode(plain(x)); err != nil || len(x.Operator) == 0 {
		return &n, err
	}
	const trailingNodes = 2 * 3 // the keys and values of unit, severity and customProperties
	end := len(n.Content) - 2
	n.Content = slices.Concat(n.Content[:end-trailingNodes], n.Content[end:], n.Content[end-trailingNodes:end])
	return &n, nil
}

// libraryMetrics lists the metrics that the standard defines.
var libraryMetrics = []string{plan.MetricNull, plan.MetricMissing, plan.MetricInvalid, plan.MetricDuplicate, plan.MetricRowCount}

// setQuality adds the quality rules of a dataset's pipeline. A rule about a single column goes on that column's
// property, and any other rule goes on the schema.
func (e *exportedElement) setQuality(d *Dataset) {
	taken := map[string]bool{}
	for _, r := range d.Rules {
		rule := exportedRule{Name: r.Name, Severity: "warning", Custom: customProperties{{keyPipeline, d.Pipeline}}}
		for taken[rule.Name] { // another block has a rule with this name
			rule.Name += " of " + r.Block
		}
		taken[rule.Name] = true
		if r.Blocks {
			rule.Severity = "error"
		}
		target := e
		if reason := d.whyUncheckable(&r); reason != "" {
			rule.Type, rule.Description = "text", fmt.Sprintf("Pipeline %s checks at %s that %s. %s", d.Pipeline, r.Block, describeRule(&r), reason)
		} else {
			if len(r.Columns) == 1 && r.Metric != plan.MetricExpression && r.Metric != plan.MetricSQL && r.Metric != plan.MetricReference {
				target = &e.Properties[d.column(r.Columns[0])]
			}
			rule.setCheck(&r, target)
		}
		target.Quality = append(target.Quality, rule)
	}
}

// column returns the index of a column, or -1.
func (d *Dataset) column(name string) int {
	return slices.IndexFunc(d.Fields, func(f plan.Field) bool { return f.Name == name })
}

// whyUncheckable returns the reason why the dataset's contract cannot express a rule, or "" if it can.
func (d *Dataset) whyUncheckable(r *plan.StatedRule) string {
	if r.Upstream {
		return "The dataset's rows or values differ from those of that block."
	}
	if r.Metric == plan.MetricSQL && strings.Contains(describeRule(r), "${") {
		return "The rule has a parameter."
	}
	for _, name := range r.Columns {
		switch i := d.column(name); {
		case i < 0:
			return "The dataset has no column " + name + "."
		case d.Fields[i].Type == "duration" && r.Metric != plan.MetricNull && r.Metric != plan.MetricDuplicate:
			return "The standard has no type for durations."
		}
	}
	return ""
}

func describeRule(r *plan.StatedRule) string {
	keys := slices.Clone(r.Columns)
	for _, k := range r.Keys {
		keys = append(keys, k.Name+"="+strings.Join(k.Args, ","))
	}
	metric := r.Metric
	if len(keys) > 0 {
		metric += "(" + strings.Join(keys, ", ") + ")"
	}
	return metric + " is " + quality.FormatExpected(r.Operator, r.Limits, r.Unit)
}

// setCheck fills in the rule's metric, arguments and threshold. target is the property or schema that the rule is
// attached to.
func (x *exportedRule) setCheck(r *plan.StatedRule, target *exportedElement) {
	keys := map[string]any{}
	for _, k := range r.Keys {
		var values []any
		if k.Name == "missingValues" { // null always counts as missing
			values = append(values, nil)
		}
		for _, text := range k.Args {
			switch k.Name {
			case "runs":
				values = append(values, &yaml.Node{Kind: yaml.ScalarNode, Value: text})
			case "pattern":
				values = append(values, text)
			default:
				values = append(values, target.value(text))
			}
		}
		keys[k.Name] = values
		if len(values) == 1 && !strings.HasSuffix(k.Name, "Values") {
			keys[k.Name] = values[0]
		}
	}
	if r.Metric == plan.MetricDuplicate && len(r.Columns) > 1 {
		keys["properties"] = r.Columns
	}
	if slices.Contains(libraryMetrics, r.Metric) {
		x.Metric, x.Arguments, x.Operator, x.Unit = r.Metric, keys, map[string]any{r.Operator: limitsNode(r)}, r.Unit
		return
	}
	keys["metric"], keys[r.Operator] = r.Metric, limitsNode(r)
	if r.Unit != plan.UnitSeconds {
		keys["unit"] = r.Unit
	}
	x.Type, x.Engine, x.Implementation = "custom", "runink", keys
}

func limitsNode(r *plan.StatedRule) *yaml.Node {
	list := &yaml.Node{Kind: yaml.SequenceNode, Style: yaml.FlowStyle}
	for _, n := range r.Limits {
		text := strconv.FormatFloat(n, 'f', -1, 64)
		if r.Unit == plan.UnitSeconds {
			text = time.Duration(n * float64(time.Second)).String()
		}
		list.Content = append(list.Content, &yaml.Node{Kind: yaml.ScalarNode, Value: text})
	}
	if len(list.Content) == 1 {
		return list.Content[0]
	}
	return list
}

// hasEnum reports whether one of the pipeline's rules already restricts the column to exactly these values.
func (e *exportedElement) hasEnum(values []any) bool {
	return slices.ContainsFunc(e.Quality, func(q any) bool {
		x, ok := q.(exportedRule)
		limit, _ := x.Operator[plan.MustBe].(*yaml.Node)
		return ok && x.Severity == "error" && limit != nil && limit.Value == "0" && reflect.DeepEqual(x.Arguments["validValues"], values)
	})
}
