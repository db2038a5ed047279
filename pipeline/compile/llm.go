package compile

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/runink/runink/internal/lazyregexp"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/sql"
)

// maxPrompt is the maximum size of a prompt file in bytes. The prompt is embedded in the plan.
const maxPrompt = 256 << 10

// checkLLMStep type-checks an @llm block. Its output consists of the input columns, the answer columns and the
// confidence.
func (s *scenario) checkLLMStep(b *graph.Block) {
	head := b.AST.Head
	l := &plan.LLM{AnnotationType: "classification"}
	b.Step = &plan.Step{Kind: plan.StepLLM, LLM: l}
	b.Single = true // run in one slice, because each of several copies would get the entire budget
	s.markCanReject(b, true)
	s.parseModel(l, head.Positional(0).Value)
	s.parseLLMLimits(l, head)
	if a := head.Arg("annotation_type"); a != nil {
		l.AnnotationType = a.Value.Text
		if strings.TrimSpace(l.AnnotationType) == "" {
			s.badValue(a.Value, "annotation_type is empty").WithHint(`write a word such as "classification" or "summary"`)
		}
	}
	input, prompt, output := head.Arg("input"), head.Arg("prompt"), head.Arg("output")
	if input == nil || len(input.Value.Elems()) == 0 {
		s.reportMissingArg(b, "input=", "input=[subject, body], listing the columns to send to the model")
	} else if prompt != nil {
		s.loadPrompt(l, prompt.Value, input.Value.Strings())
	}
	if prompt == nil {
		s.reportMissingArg(b, "prompt=", `prompt="prompts/topic.md", with a path relative to the .dsl file`)
	}
	if output == nil {
		s.reportMissingArg(b, "output=", `output="contracts.Topic" or output="contracts/topic.odcs.yaml", naming the contract for the answer`)
	} else if b.AnswerSchema = s.lookupContract(b, output.Value); b.AnswerSchema != nil {
		s.applyAnswerRules(b)
		l.Answer = b.AnswerSchema.Name
	}
	if b.InSchema == nil || input == nil {
		return
	}
	l.Input = s.parseColumnList(b, b.InSchema, input.Value)
	s.checkPromptTypes(b, input.Value)
	s.checkPromptPII(b, input.Value)
	s.setAnnotationKey(b, head, l.Input)
	if b.AnswerSchema != nil {
		s.buildLLMOutput(b, output.Value)
	}
}

// applyAnswerRules turns some quality rules of the output contract into field rules, which are checked on each
// answer. It converts the rules that require zero invalid values, because ODCS files use those rules to list the
// valid labels. As a result, the model is told the valid labels, and each answer with an invalid label is repaired
// or rejected on its own.
func (s *scenario) applyAnswerRules(b *graph.Block) {
	schema := *b.AnswerSchema
	schema.Name, schema.Fields = b.Name+".answer", slices.Clone(schema.Fields)
	ruleCount := len(b.ContractRules)
	b.ContractRules = slices.DeleteFunc(b.ContractRules, func(a *lang.Annotation) bool {
		f, rules := schema.Field(argText(a, "column")), equivalentFieldRules(a)
		if f == nil || len(rules) == 0 || slices.ContainsFunc(rules, func(r plan.Rule) bool {
			_, err := rule.Parse(f, r)
			return err != nil // reported later, as a quality rule
		}) {
			return false
		}
		f.Rules = slices.Concat(f.Rules, rules)
		return true
	})
	if len(b.ContractRules) < ruleCount {
		b.AnswerSchema = schema.WithDigest()
	}
}

// equivalentFieldRules returns the field rules that are equivalent to a quality rule, or nil if there are none.
func equivalentFieldRules(a *lang.Annotation) (rules []plan.Rule) {
	if a.Positional(0).Value.Text != plan.MetricInvalid || argText(a, plan.MustBe) != "0" || a.Arg("severity") != nil {
		return nil
	}
	if values := a.Arg("validValues"); values != nil {
		rules = append(rules, plan.Rule{Name: "enum", Args: values.Value.Strings()})
	}
	if pattern := argText(a, "pattern"); pattern != "" {
		rules = append(rules, plan.Rule{Name: "pattern", Args: []string{pattern}})
	}
	return rules
}

func argText(a *lang.Annotation, key string) string {
	if arg := a.Arg(key); arg != nil {
		return arg.Value.Text
	}
	return ""
}

func (s *scenario) badValue(v lang.Value, format string, args ...any) *lang.Diagnostic {
	return s.Diags.AddAt(lang.CodeValue, v, format, args...)
}

// parseColumnList parses a list of column names and checks them against sc. It reports and omits unknown and
// duplicate columns.
func (s *scenario) parseColumnList(b *graph.Block, sc *graph.Schema, list lang.Value) []string {
	stream := inputName(b)
	if sc == b.OutSchema {
		stream = b.Name
	}
	var out []string
	for _, v := range list.Elems() {
		switch {
		case sc.Field(v.Text) == nil:
			d := s.Diags.AddAtText(lang.CodeField, v, "stream %q has no column %q", stream, v.Text)
			sc.AddFieldsNote(d)
			d.WithHint("%s", lang.SuggestName(v.Text, "use one of these columns", sc.Names))
		case slices.Contains(out, v.Text):
			s.Diags.AddAtText(lang.CodeDuplicate, v, "duplicate column %q", v.Text).WithHint("remove one of them")
		default:
			out = append(out, v.Text)
		}
	}
	return out
}

var providerNamePattern = lazyregexp.New(`^[a-z0-9][a-z0-9_.-]{0,62}$`)

// parseModel parses "provider:model".
func (s *scenario) parseModel(l *plan.LLM, v lang.Value) {
	l.Provider, l.Model, _ = strings.Cut(v.Text, ":")
	if l.Model == "" || !providerNamePattern().MatchString(l.Provider) {
		s.badValue(v, "invalid model %q: expected PROVIDER:MODEL", v.Text).
			WithHint(`write "openai:gpt-4o-mini"; a provider name consists of lower-case letters, digits and . _ -, and only the model can be a ${parameter}`)
		return
	}
	s.Params.Check(s.Diags, v)
}

func (s *scenario) parseLLMLimits(l *plan.LLM, head *lang.Annotation) {
	if a := head.Arg("budget"); a != nil {
		l.Budget = a.Value.Text
		if strings.Contains(l.Budget, "${") {
			s.Params.Check(s.Diags, a.Value)
		} else if _, err := llmhost.ParseBudget(l.Budget); err != nil {
			s.badValue(a.Value, "budget: %v", err).WithHint(`write budget="5 USD" or budget="200000 tokens"`)
		}
	}
	l.BudgetPeriod = s.parseDuration(head.Arg("per"), time.Second, 0)
	if a := head.Arg("max_tokens"); a != nil {
		var err error
		if l.MaxTokens, err = strconv.Atoi(a.Value.Text); err != nil || l.MaxTokens < 1 {
			s.badValue(a.Value, "max_tokens must be a positive integer, not %q", a.Value.Text).WithHint("write max_tokens=%d", llm.DefaultMaxTokens)
		}
	}
}

// loadPrompt reads the prompt file into the plan.
func (s *scenario) loadPrompt(l *plan.LLM, v lang.Value, input []string) {
	l.PromptFile = v.Text
	path := s.directories.path(v.Text)
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		s.badValue(v, "prompt file %q not found", v.Text).WithHint("save the prompt in a file and give its path relative to the .dsl file, such as prompts/topic.md")
		return
	}
	if info.Size() > maxPrompt {
		s.badValue(v, "prompt %s is %d bytes, which exceeds the limit of %d", v.Text, info.Size(), maxPrompt).WithHint("shorten the prompt; it is sent with every row")
		return
	}
	text, err := os.ReadFile(path)
	if err == nil && !utf8.Valid(text) {
		err = errors.New("the file is not valid UTF-8")
	}
	if err != nil {
		s.badValue(v, "cannot read prompt %s: %v", v.Text, err).WithHint("specify a UTF-8 text file")
		return
	}
	l.Prompt = string(text)
	if promptErr, ok := errors.AsType[*llm.PromptError](llm.CheckPrompt(l.Prompt, input)); ok {
		s.Diags.Add(lang.CodeField, plan.Pos{File: v.Text, Line: promptErr.Line, Col: promptErr.Col}, 2, "%s", promptErr.Msg).
			Note("the step is at %s", v.Pos).WithHint("write instructions for the model, and use {{column}} only for columns that are listed in input=")
	}
}

// checkPromptTypes rejects binary input columns, because the model would get their hexadecimal text.
func (s *scenario) checkPromptTypes(b *graph.Block, input lang.Value) {
	for _, v := range input.Elems() {
		if f := b.InSchema.Field(v.Text); f != nil && sql.FieldType(f, b.InputShape).Contains(types.BinaryKind) {
			s.Diags.AddAtText(lang.CodeType, v, "column %q holds binary values, but @llm sends only text to the model, and no images or documents", f.Name).
				WithHint("extract the text first, with decode(…) in a SQL step or with a Python step; to send the hexadecimal digits, derive string(%s)", expr.QuoteColumn(f.Name))
		}
	}
}

// checkPromptPII rejects input columns that contain personal data unless the step lists them in allow_pii=.
func (s *scenario) checkPromptPII(b *graph.Block, input lang.Value) {
	l := b.Step.LLM
	if a := b.AST.Head.Arg("allow_pii"); a != nil {
		l.AllowPII = s.parseColumnList(b, b.InSchema, a.Value)
		for _, v := range a.Value.Elems() {
			if b.InSchema.Field(v.Text) != nil && !slices.Contains(l.Input, v.Text) {
				s.badValue(v, "allow_pii lists %q, which is not in input=", v.Text).WithHint("remove it, or add it to input=")
			}
		}
	}
	for _, v := range input.Elems() {
		if f := b.InSchema.Field(v.Text); f != nil && f.PII != "" && !slices.Contains(l.AllowPII, f.Name) {
			s.Diags.AddAtText(lang.CodePII, v, "column %q contains personal data (%s) that this step would send to %s", f.Name, f.PII, l.Provider).
				WithHint("remove it from input=, or allow it with allow_pii=[%s]", f.Name)
		}
	}
}

// buildLLMOutput builds the output schema of an @llm block.
func (s *scenario) buildLLMOutput(b *graph.Block, outputArg lang.Value) {
	head, l := b.AST.Head, b.Step.LLM
	out := &graph.Schema{}
	out.Name = b.Name
	for _, f := range b.InSchema.Fields {
		out.Fields = append(out.Fields, plainField(f))
		setLineage(b, f.Name, []string{f.Name})
	}
	added := slices.Clone(b.AnswerSchema.Fields)
	confidenceField, confidenceArg := b.AnswerSchema.Field(llm.ConfidenceField), head.Arg("confidence")
	switch {
	case confidenceField != nil && !plan.IsFloat(confidenceField.Type):
		s.Diags.AddAt(lang.CodeType, outputArg, "field %s of %s must be a float, but is %s", confidenceField.Name, b.AnswerSchema.Name, rule.Article(confidenceField.Type)).
			WithHint("the model reports its confidence in this field as a number from 0 to 1; change the field's type or rename it")
		return
	case confidenceArg != nil:
		if l.Confidence = confidenceArg.Value.Text; l.Confidence == "" {
			s.badValue(confidenceArg.Value, "confidence= requires a column name").WithHint("write confidence=topic_confidence")
			return
		}
	case confidenceField == nil:
		l.Confidence = llm.ConfidenceField
	}
	if l.Confidence != "" {
		added = append(added, plan.Field{Name: l.Confidence, Type: "float64", Nullable: true, Doc: "How sure the model is of its answer, from 0 to 1"})
	}
	for _, f := range added {
		if out.Field(f.Name) != nil {
			s.Diags.AddAt(lang.CodeDuplicate, outputArg, "the step adds column %q, which already exists", f.Name).
				WithHint("rename one of them; use confidence=NAME to rename the confidence column")
			return
		}
		out.Fields = append(out.Fields, plainField(f))
		setLineage(b, f.Name, l.Input)
	}
	if a := head.Arg("label"); a != nil {
		l.Label = a.Value.Text
		if b.AnswerSchema.Field(l.Label) == nil {
			d := s.badValue(a.Value, "the answer has no field %q", l.Label)
			b.AnswerSchema.AddFieldsNote(d)
			d.WithHint("%s", lang.SuggestName(l.Label, "use one of these fields", b.AnswerSchema.Names))
		}
	}
	b.OutSchema = s.registerSchema(out)
}
