package compile

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/llm"
)

// maxPrompt bounds a prompt's file, in bytes. The plan holds it.
const maxPrompt = 256 << 10

// asks reports whether the block's head is @llm.
func (b *block) asks() bool { return b.ast.Head.Name == "llm" }

// llm types an @llm block: its output has the columns of the input, those of the answer, and the confidence.
func (s *scenario) llm(b *block) {
	head := b.ast.Head
	l := &plan.LLM{AnnotationType: "classification"}
	b.Step = &plan.Step{Kind: plan.StepLLM, LLM: l}
	b.single = true // each copy would have the whole budget
	s.stepFails(b, true)
	s.model(l, head.Positional(0).Value)
	s.llmLimits(l, head)
	if a := head.Arg("annotation_type"); a != nil {
		if l.AnnotationType = a.Value.Text; strings.TrimSpace(l.AnnotationType) == "" {
			s.badValue(a.Value, "annotation_type is empty").WithHint(`write a word such as "classification" or "summary"`)
		}
	}
	input, prompt, output := head.Arg("input"), head.Arg("prompt"), head.Arg("output")
	if input == nil || len(input.Value.Elems()) == 0 {
		s.need(b, "input=", "input=[subject, body], the columns that are sent to the model")
	} else if prompt != nil {
		s.prompt(l, prompt.Value, input.Value.Strings())
	}
	if prompt == nil {
		s.need(b, "prompt=", `prompt="prompts/topic.md", a file beside the .dsl`)
	}
	if output == nil {
		s.need(b, "output=", `output="contracts.Topic" or output="contracts/topic.odcs.yaml", the contract of an answer`)
	} else if b.answer = s.contractNamed(b, output.Value); b.answer != nil {
		s.answerRules(b)
		l.Answer = b.answer.Name
	}
	if b.in == nil || input == nil {
		return
	}
	l.Input = s.columnList(b, b.in, input.Value)
	s.allowPII(b, input.Value)
	s.annotates(b, head, l.Input)
	if b.answer != nil {
		s.answered(b, output.Value)
	}
}

// answerRules makes rules about each answer of the output contract's quality rules that allow no invalid value. That is how
// an ODCS file lists labels. The model is then told the labels, and a wrong one is repaired or rejected alone.
func (s *scenario) answerRules(b *block) {
	own := *b.answer
	own.Name, own.Fields = b.Name+".answer", slices.Clone(own.Fields)
	had := len(b.contractRules)
	b.contractRules = slices.DeleteFunc(b.contractRules, func(a *lang.Annotation) bool {
		f, rules := own.field(argText(a, "column")), strictRules(a)
		if f == nil || len(rules) == 0 || slices.ContainsFunc(rules, func(r plan.Rule) bool {
			_, err := rule.Parse(f, r)
			return err != nil // it is reported as a quality rule
		}) {
			return false
		}
		f.Rules = slices.Concat(f.Rules, rules)
		return true
	})
	if len(b.contractRules) < had {
		b.answer = own.seal()
	}
}

// strictRules returns the contract rules that mean the same as a quality rule, if there are any.
func strictRules(a *lang.Annotation) (rules []plan.Rule) {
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
	return s.diags.Add(lang.CodeValue, v.Pos, v.Width(), format, args...)
}

// columnList reads a list of columns of a schema. It reports and leaves out those that are unknown or repeated.
func (s *scenario) columnList(b *block, sc *schema, list lang.Value) []string {
	stream := b.reads()
	if sc == b.out {
		stream = b.Name
	}
	var out []string
	for _, v := range list.Elems() {
		switch {
		case sc.field(v.Text) == nil:
			d := s.diags.Add(lang.CodeField, v.At(0), max(len(v.Text), 1), "stream %q has no column %q", stream, v.Text)
			sc.note(d)
			d.WithHint("%s", nearest(v.Text, "name one of these", sc.names))
		case contains(out, v.Text):
			s.diags.Add(lang.CodeDuplicate, v.At(0), len(v.Text), "column %q twice", v.Text).WithHint("remove one of them")
		default:
			out = append(out, v.Text)
		}
	}
	return out
}

var providerNames = regexp.MustCompile(`^[a-z0-9][a-z0-9_.-]{0,62}$`)

// model reads "provider:model".
func (s *scenario) model(l *plan.LLM, v lang.Value) {
	l.Provider, l.Model, _ = strings.Cut(v.Text, ":")
	if l.Model == "" || !providerNames.MatchString(l.Provider) {
		s.badValue(v, "%q is not PROVIDER:MODEL", v.Text).
			WithHint(`write "openai:gpt-4o-mini"; a provider's name has lower case letters, digits and . _ -, and only the model can be a ${parameter}`)
		return
	}
	s.params.check(s.diags, v)
}

func (s *scenario) llmLimits(l *plan.LLM, head *lang.Annotation) {
	if a := head.Arg("budget"); a != nil {
		l.Budget = a.Value.Text
		if strings.Contains(l.Budget, "${") {
			s.params.check(s.diags, a.Value)
		} else if _, err := llmhost.ParseBudget(l.Budget); err != nil {
			s.badValue(a.Value, "budget: %v", err).WithHint(`write budget="5 USD" or budget="200000 tokens"`)
		}
	}
	l.Per = s.span(head.Arg("per"), time.Second, 0)
	if a := head.Arg("max_tokens"); a != nil {
		var err error
		if l.MaxTokens, err = strconv.Atoi(a.Value.Text); err != nil || l.MaxTokens < 1 {
			s.badValue(a.Value, "max_tokens is a whole number above 0, not %q", a.Value.Text).WithHint("write max_tokens=%d", llm.DefaultMaxTokens)
		}
	}
}

// prompt reads the prompt's file into the plan.
func (s *scenario) prompt(l *plan.LLM, v lang.Value, input []string) {
	l.PromptFile = v.Text
	path := filepath.Join(s.world.dir, v.Text)
	info, err := os.Stat(path)
	if err != nil || !info.Mode().IsRegular() {
		s.badValue(v, "there is no prompt file %q", v.Text).WithHint("write the prompt into a file, and name it relative to the .dsl: prompts/topic.md")
		return
	}
	if info.Size() > maxPrompt {
		s.badValue(v, "the prompt %s has %d bytes, and the limit is %d", v.Text, info.Size(), maxPrompt).WithHint("shorten it: it is sent with every row")
		return
	}
	text, err := os.ReadFile(path)
	if err == nil && !utf8.Valid(text) {
		err = errors.New("it is not UTF-8")
	}
	if err != nil {
		s.badValue(v, "the prompt %s cannot be read: %v", v.Text, err).WithHint("name a text file in UTF-8")
		return
	}
	l.Prompt = string(text)
	if bad, ok := errors.AsType[*llm.PromptError](llm.CheckPrompt(l.Prompt, input)); ok {
		s.diags.Add(lang.CodeField, plan.Pos{File: v.Text, Line: bad.Line, Col: bad.Col}, 2, "%s", bad.Msg).
			Note("the step is at %s", v.Pos).WithHint("a prompt says what to do, and names only columns of input= as {{column}}")
	}
}

// allowPII refuses to send personal data that the step does not name in allow_pii=.
func (s *scenario) allowPII(b *block, input lang.Value) {
	l := b.Step.LLM
	if a := b.ast.Head.Arg("allow_pii"); a != nil {
		l.AllowPII = s.columnList(b, b.in, a.Value)
		for _, v := range a.Value.Elems() {
			if b.in.field(v.Text) != nil && !contains(l.Input, v.Text) {
				s.badValue(v, "allow_pii names %q, which is not in input=", v.Text).WithHint("remove it, or add it to input=")
			}
		}
	}
	for _, v := range input.Elems() {
		if f := b.in.field(v.Text); f != nil && f.PII != "" && !contains(l.AllowPII, f.Name) {
			s.diags.Add(lang.CodePII, v.At(0), len(v.Text), "column %q holds personal data (%s), and the step would send it to %s", f.Name, f.PII, l.Provider).
				WithHint("remove it from input=, or allow it with allow_pii=[%s]", f.Name)
		}
	}
}

// answered makes the output of an @llm block.
func (s *scenario) answered(b *block, at lang.Value) {
	head, l := b.ast.Head, b.Step.LLM
	out := &schema{}
	out.Name = b.Name
	for _, f := range b.in.Fields {
		out.Fields = append(out.Fields, plain(f))
		b.setLineage(f.Name, []string{f.Name})
	}
	added := slices.Clone(b.answer.Fields)
	stated, named := b.answer.field(llm.StatedField), head.Arg("confidence")
	switch {
	case stated != nil && !isFloat(stated.Type):
		s.diags.Add(lang.CodeType, at.Pos, at.Width(), "the field %s of %s is %s", stated.Name, b.answer.Name, article(stated.Type)).
			WithHint("a model states its confidence in that field as a number from 0 to 1: make it a float, or rename it")
		return
	case named != nil:
		if l.Confidence = named.Value.Text; l.Confidence == "" {
			s.badValue(named.Value, "confidence= names no column").WithHint("write confidence=topic_confidence")
			return
		}
	case stated == nil:
		l.Confidence = llm.StatedField
	}
	if l.Confidence != "" {
		added = append(added, plan.Field{Name: l.Confidence, Type: "float64", Nullable: true, Doc: "How sure the model is of its answer, from 0 to 1"})
	}
	for _, f := range added {
		if out.field(f.Name) != nil {
			s.diags.Add(lang.CodeDuplicate, at.Pos, at.Width(), "the step adds a column %q, and the rows have one already", f.Name).
				WithHint("rename one of them; confidence=NAME renames the column of the confidence")
			return
		}
		out.Fields = append(out.Fields, plain(f))
		b.setLineage(f.Name, l.Input)
	}
	if a := head.Arg("label"); a != nil {
		if l.Label = a.Value.Text; b.answer.field(l.Label) == nil {
			d := s.badValue(a.Value, "the answer has no field %q", l.Label)
			b.answer.note(d)
			d.WithHint("%s", nearest(l.Label, "name one of these", b.answer.names))
		}
	}
	b.out = s.keep(out)
}
