package odcs

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
)

// Rule is a contract's quality rule, expressed with the keys of the @quality annotation.
type Rule struct {
	Line, Col int
	Metric    string
	Args      []Arg
}

// Arg is an argument of a Rule. Values omits nulls.
type Arg struct {
	Line, Col int
	Key       string
	Values    []string
}

// Rules returns a schema's quality rules: first the property-level rules, then the schema-level rules. It skips
// rules of type text, which are only descriptions. A rule for another engine is an error.
func Rules(data []byte, name string) ([]Rule, error) {
	o, err := findSchema(data, name)
	if err != nil {
		return nil, err
	}
	var out []Rule
	for _, p := range o.Properties {
		var unique bool
		if err := p.Unique.Decode(&unique); err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err).WithHint("set unique to true or false")
		}
		if unique {
			arg := Arg{Line: p.Unique.Line, Col: p.Unique.Column, Key: "column", Values: []string{p.column()}}
			out = append(out, Rule{Line: arg.Line, Col: arg.Col, Metric: plan.MetricDuplicate, Args: []Arg{arg}})
		}
		if out, err = o.appendRules(out, p.Quality, p.column()); err != nil {
			return nil, err
		}
	}
	return o.appendRules(out, o.Quality, "")
}

func (o *schemaObject) appendRules(out []Rule, nodes []yaml.Node, column string) ([]Rule, error) {
	for i := range nodes {
		n := &nodes[i]
		var keys map[string]yaml.Node
		if err := n.Decode(&keys); err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err).WithHint("write a quality rule as a mapping with keys such as metric and mustBe")
		}
		var arguments map[string]yaml.Node
		argsNode, isRunink := keys["arguments"], keys["type"].Value == "custom" && keys["engine"].Value == "runink"
		switch kind := keys["type"].Value; {
		case isRunink:
			argsNode = keys["implementation"]
		case kind == "text" || kind == "" && keys["metric"].Value == "" && keys["rule"].Value == "" && keys["description"].Value != "":
			continue
		case kind != "" && kind != "library" && kind != plan.MetricSQL:
			return nil, errs.E(errs.Unimplemented, op, "line %d: quality rules of type %s are not supported", n.Line, kind).
				WithHint("use one of the standard's library metrics, type: sql, or type: custom with engine: runink")
		}
		if err := argsNode.Decode(&arguments); err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err).WithHint("write a rule's arguments as key-value pairs")
		}
		r := Rule{Line: n.Line, Col: n.Column, Metric: keys["metric"].Value}
		if isRunink {
			r.Metric = arguments["metric"].Value
			delete(arguments, "metric")
		}
		if keys["type"].Value == plan.MetricSQL {
			r.Metric = plan.MetricSQL
			arguments = map[string]yaml.Node{"query": withProperty(keys["query"], column)}
			delete(keys, "unit") // It only describes the query's result.
		}
		if r.Metric == "" {
			return nil, errs.E(errs.Invalid, op, "line %d: the quality rule has no metric", n.Line).WithHint("add one, such as metric: nullValues")
		}
		if err := o.readKeys(&r, keys, arguments, column); err != nil {
			return nil, err
		}
		out = append(out, r)
	}
	return out, nil
}

// withProperty fills in the column of a rule's query. Version 3.0 of the standard writes $ before a placeholder.
func withProperty(query yaml.Node, column string) yaml.Node {
	query.Value = strings.NewReplacer("${object}", "{object}", "${property}", "{property}").Replace(query.Value)
	if column != "" {
		query.Value = strings.ReplaceAll(query.Value, "{property}", types.Quote(column, `"`))
	}
	return query
}

// nonBlockingSeverities lists the severities that do not fail a run. The standard allows any word as a severity.
var nonBlockingSeverities = []string{"info", "low", "warn", "warning"}

func (o *schemaObject) readKeys(r *Rule, keys, arguments map[string]yaml.Node, column string) error {
	add := func(key string, values ...string) {
		r.Args = append(r.Args, Arg{Line: r.Line, Col: r.Col, Key: key, Values: values})
	}
	if column != "" && !slices.Contains([]string{plan.MetricRowCount, plan.MetricChange, plan.MetricExpression, plan.MetricSQL, plan.MetricReference}, r.Metric) {
		add("column", column)
	}
	if name := keys["name"].Value; name != "" {
		add("name", name)
	} else if id := keys["id"].Value; id != "" {
		add("name", id)
	}
	if slices.Contains(nonBlockingSeverities, strings.ToLower(keys["severity"].Value)) {
		add("severity", "warn")
	}
	args := map[string]yaml.Node{}
	maps.Copy(args, arguments)
	for _, key := range append(plan.Operators(), "unit", "validValues", "missingValues", "pattern") {
		if n, ok := keys[key]; ok {
			args[key] = n
		}
	}
	for key, n := range args {
		values, err := scalars(&n)
		if err != nil {
			return err
		}
		if key == "properties" {
			key = "column"
			for i, name := range values {
				if index := slices.IndexFunc(o.Properties, func(p property) bool { return p.Name == name }); index >= 0 {
					values[i] = o.Properties[index].column()
				}
			}
		}
		r.Args = append(r.Args, Arg{Line: n.Line, Col: n.Column, Key: key, Values: values})
	}
	slices.SortFunc(r.Args, func(a, b Arg) int { return strings.Compare(a.Key, b.Key) })
	return nil
}

// scalars returns a scalar, or the elements of a list of scalars, as strings.
func scalars(n *yaml.Node) ([]string, error) {
	if n.Alias != nil {
		n = n.Alias
	}
	list := n.Content
	if n.Kind != yaml.SequenceNode {
		list = []*yaml.Node{n}
	}
	var out []string
	for _, e := range list {
		var text *string
		if err := e.Decode(&text); err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err).WithHint("write a value, or a list of values")
		}
		if text != nil {
			out = append(out, *text)
		}
	}
	return out, nil
}
