package compile

import (
	"cmp"
	"os"
	"reflect"
	"strings"

	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/odcs"
)

const memberRulesHint = "a member can have a type, required, pattern, minimum and maximum"

// isODCS reports whether a @contract refers to an Open Data Contract Standard (ODCS) file.
func isODCS(name string) bool {
	file, _, _ := strings.Cut(strings.ToLower(name), "#")
	return strings.HasSuffix(file, ".yaml") || strings.HasSuffix(file, ".yml")
}

// loadODCS loads a contract from an ODCS file. If the file has several schemas, the name after # selects one.
func (s *scenario) loadODCS(v lang.Value) *graph.Schema {
	file, name, _ := strings.Cut(v.Text, "#")
	if sc := s.schemas[v.Text]; sc != nil {
		return sc
	}
	data, err := s.readContractFile(file)
	if err != nil {
		s.Diags.AddAt(lang.CodeContract, v, "contract %s: %v", v.Text, err).WithHint("specify a path relative to the .dsl file, such as contracts/sale.odcs.yaml")
		return nil
	}
	sc := &graph.Schema{}
	sc.Name, sc.Contract, sc.Pos = v.Text, true, plan.Pos{File: s.directories.shown(file)}
	var unenforced []error
	sc.Fields, unenforced, err = odcs.Read(data, name)
	if err == nil {
		err = odcs.ApplyPrecisions(sc.Fields, data, name)
	}
	if err == nil {
		for i := range sc.Fields {
			for _, r := range sc.Fields[i].Rules {
				if r.Name == member.RuleName {
					continue
				}
				if _, ruleErr := rule.Parse(&sc.Fields[i], r); ruleErr != nil && err == nil {
					err = errs.E(errs.Invalid, "read contract", "rule %s of %s: %w", r.Name, sc.Fields[i].Name, ruleErr)
				}
			}
		}
	}
	if err == nil {
		sc.QualityRules, err = odcsRules(sc.Pos.File, data, name)
	}
	if err == nil {
		sc.About, err = odcs.About(data, name)
	}
	if err == nil {
		sc.OptionalItems, err = odcs.OptionalItems(data, name)
	}
	if err != nil {
		s.Diags.AddAt(lang.CodeContract, v, "contract %s: %v", v.Text, err).WithHint("%s", cmp.Or(errs.HintOf(err), "the contract must conform to Open Data Contract Standard 3.1"))
		return nil
	}
	for _, cause := range unenforced {
		s.Diags.AddAt(lang.CodeContract, v, "contract %s has a rule that cannot be enforced: %v", v.Text, cause).WithHint("remove the rule; " + memberRulesHint)
	}
	return s.registerSchema(sc)
}

// addMemberRules gives the answer of a Python or exec step strict rules for the members of its nested columns.
func (s *scenario) addMemberRules(b *graph.Block, v lang.Value) {
	file, name, _ := strings.Cut(v.Text, "#")
	schema := *b.AnswerSchema
	data, err := os.ReadFile(s.directories.path(file))
	if err == nil {
		schema.Fields, err = odcs.ReadStrict(data, name)
	}
	if err == nil {
		err = odcs.ApplyPrecisions(schema.Fields, data, name)
	}
	if err != nil {
		s.Diags.AddAt(lang.CodeContract, v, "contract %s: %v", v.Text, err).WithHint(memberRulesHint)
	} else if !reflect.DeepEqual(schema.Fields, b.AnswerSchema.Fields) {
		schema.Name = b.Name + ".answer" // Other blocks may use the same contract.
		b.AnswerSchema = schema.WithDigest()
	}
}

// odcsRules returns the quality rules of an ODCS contract as equivalent @quality annotations.
func odcsRules(file string, data []byte, name string) ([]*lang.Annotation, error) {
	rules, err := odcs.Rules(data, name)
	var out []*lang.Annotation
	for _, r := range rules {
		at := plan.Pos{File: file, Line: r.Line, Col: r.Col}
		a := &lang.Annotation{Name: "quality", Pos: at, Args: []lang.Arg{{KeyPos: at, Value: lang.Value{Text: r.Metric, Pos: at}}}}
		for _, arg := range r.Args {
			v := lang.Value{Kind: lang.ValueList, Pos: plan.Pos{File: file, Line: arg.Line, Col: arg.Col}}
			for _, text := range arg.Values {
				v.List = append(v.List, lang.Value{Text: text, Pos: v.Pos})
			}
			if len(v.List) == 1 {
				v = v.List[0]
			}
			a.Args = append(a.Args, lang.Arg{Key: arg.Key, KeyPos: v.Pos, Value: v})
		}
		out = append(out, a)
	}
	return out, err
}
