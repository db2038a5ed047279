package odcs

import (
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Rule is a quality rule of a contract, with the keys that @quality has for it.
type Rule struct {
	Line, Col int
	Metric    string
	Args      []Arg
}

// Arg is a key of a Rule. Nulls are left out of its values.
type Arg struct {
	Line, Col int
	Key       string
	Values    []string
}

// Rules returns the quality rules of a schema: those of its properties, then its own. A rule of type text only
// describes, and is left out. A rule for another engine is an error.
func Rules(data []byte, name string) ([]Rule, error) {
	o, err := find(data, name)
	if err != nil {
		return nil, err
	}
	var out []Rule
	for _, p := range o.Properties {
		var unique bool
		if err := p.Unique.Decode(&unique); err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err).WithHint("unique is true or false")
		}
		if unique {
			at := Arg{Line: p.Unique.Line, Col: p.Unique.Column, Key: "column", Values: []string{p.column()}}
			out = append(out, Rule{Line: at.Line, Col: at.Col, Metric: plan.MetricDuplicate, Args: []Arg{at}})
		}
		if out, err = o.appendRules(out, p.Quality, p.column()); err != nil {
			return nil, err
		}
	}
	return o.appendRules(out, o.Quality, "")
}

func (o *object) appendRules(out []Rule, nodes []yaml.Node, column string) ([]Rule, error) {
	for i := range nodes {
		n := &nodes[i]
		var keys map[string]yaml.Node
		if err := n.Decode(&keys); err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err).WithHint("a quality rule has keys such as metric and mustBe")
		}
		var arguments map[string]yaml.Node
		within, ours := keys["arguments"], keys["type"].Value == "custom" && keys["engine"].Value == "runink"
		switch kind := keys["type"].Value; {
		case ours:
			within = keys["implementation"]
		case kind == "text" || kind == "" && keys["metric"].Value == "" && keys["rule"].Value == "" && keys["description"].Value != "":
			continue
		case kind != "" && kind != "library":
			return nil, errs.E(errs.Unimplemented, op, "line %d: a quality rule of type %s is not built", n.Line, kind).
				WithHint("write it with a metric of the library, or with type: custom and engine: runink")
		}
		if err := within.Decode(&arguments); err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err).WithHint("write the arguments of a rule as keys with values")
		}
		r := Rule{Line: n.Line, Col: n.Column, Metric: keys["metric"].Value}
		if ours {
			r.Metric = arguments["metric"].Value
			delete(arguments, "metric")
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

// mild are the severities that do not stop a run. The standard lets a contract use any word.
var mild = []string{"info", "low", "warn", "warning"}

func (o *object) readKeys(r *Rule, keys, arguments map[string]yaml.Node, column string) error {
	add := func(key string, values ...string) {
		r.Args = append(r.Args, Arg{Line: r.Line, Col: r.Col, Key: key, Values: values})
	}
	if column != "" && !slices.Contains([]string{plan.MetricRowCount, plan.MetricChange, plan.MetricExpression, plan.MetricReference}, r.Metric) {
		add("column", column)
	}
	if name := keys["name"].Value; name != "" {
		add("name", name)
	} else if id := keys["id"].Value; id != "" {
		add("name", id)
	}
	if slices.Contains(mild, strings.ToLower(keys["severity"].Value)) {
		add("severity", "warn")
	}
	all := map[string]yaml.Node{}
	maps.Copy(all, arguments)
	for _, key := range append(plan.Operators(), "unit", "validValues", "missingValues", "pattern") {
		if n, ok := keys[key]; ok {
			all[key] = n
		}
	}
	for key, n := range all {
		values, err := scalars(&n)
		if err != nil {
			return err
		}
		if key == "properties" {
			key = "column"
			for i, name := range values {
				if at := slices.IndexFunc(o.Properties, func(p property) bool { return p.Name == name }); at >= 0 {
					values[i] = o.Properties[at].column()
				}
			}
		}
		r.Args = append(r.Args, Arg{Line: n.Line, Col: n.Column, Key: key, Values: values})
	}
	slices.SortFunc(r.Args, func(a, b Arg) int { return strings.Compare(a.Key, b.Key) })
	return nil
}

// scalars returns the texts of a value or of a list of values.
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
