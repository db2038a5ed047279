package graph

import (
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// Params holds the @param declarations of a scenario and its feature.
type Params struct {
	List []plan.Param
}

// Find returns the parameter with the given name, or nil if there is none.
func (p *Params) Find(name string) *plan.Param {
	for i := range p.List {
		if p.List[i].Name == name {
			return &p.List[i]
		}
	}
	return nil
}

func (p *Params) names() []string {
	out := make([]string, len(p.List))
	for i, x := range p.List {
		out[i] = x.Name
	}
	return out
}

// Substitute replaces each ${name} in an expression. src has the same length as v.Text, so positions are preserved,
// and text is the form that is stored in the plan. A parameter inside a string literal is an error, because a
// parameter is a typed variable and is not interpolated. If the only errors are unknown parameter names, ok is false
// but src is still set, so that the caller can continue checking.
func (p *Params) Substitute(diags *lang.Diagnostics, v lang.Value) (src, text string, ok bool) {
	var srcBuf, textBuf strings.Builder
	ok = true
	quote := byte(0)
	for i := 0; i < len(v.Text); i++ {
		c := v.Text[i]
		switch {
		case quote != 0:
			if c == '\\' && i+1 < len(v.Text) && quote != '`' {
				srcBuf.WriteByte(c)
				textBuf.WriteByte(c)
				i++
				c = v.Text[i]
			} else if c == quote {
				quote = 0
			} else if strings.HasPrefix(v.Text[i:], "${") {
				diags.Add(lang.CodeParam, v.At(i), 2, "parameters are not substituted inside string literals").
					WithHint("concatenate the parameter instead: '…' + ${name}")
				return "", "", false
			}
		case c == '\'' || c == '"' || c == '`':
			quote = c
		case c == '$':
			name, end := ParamAt(v.Text, i)
			if name == "" {
				diags.Add(lang.CodeParam, v.At(i), 1, "invalid parameter reference after $").WithHint("write ${name}")
				return "", "", false
			}
			if !p.checkDeclared(diags, v, i, name) {
				ok = false
			}
			srcBuf.WriteString(" $" + name + " ")
			textBuf.WriteString("$" + name)
			i = end - 1
			continue
		}
		srcBuf.WriteByte(c)
		textBuf.WriteByte(c)
	}
	return srcBuf.String(), strings.TrimSpace(textBuf.String()), ok
}

// Check reports unknown parameters in a string that is not an expression.
func (p *Params) Check(diags *lang.Diagnostics, v lang.Value) {
	for i := 0; i < len(v.Text); i++ {
		if !strings.HasPrefix(v.Text[i:], "${") {
			continue
		}
		name, end := ParamAt(v.Text, i)
		if name == "" {
			diags.Add(lang.CodeParam, v.At(i), 2, "${ must be followed by a parameter name and }").WithHint("write ${name}")
			return
		}
		p.checkDeclared(diags, v, i, name)
		i = end - 1
	}
}

func (p *Params) checkDeclared(diags *lang.Diagnostics, v lang.Value, i int, name string) bool {
	if p.Find(name) != nil {
		return true
	}
	d := diags.Add(lang.CodeParam, v.At(i+2), len(name), "unknown parameter %q", name)
	d.WithHint("%s", lang.SuggestName(name, `declare it above Scenario: with @param("`+name+`", type=string)`, p.names))
	return false
}

// ParamAt parses ${name} at s[i:]. It returns an empty name if there is no valid parameter reference there.
func ParamAt(s string, i int) (name string, end int) {
	if !strings.HasPrefix(s[i:], "${") {
		return "", i
	}
	j := strings.IndexByte(s[i:], '}')
	if j < 0 || !IsIdent(s[i+2:i+j]) {
		return "", i
	}
	return s[i+2 : i+j], i + j + 1
}

// IsIdent reports whether s is an ASCII identifier.
func IsIdent(s string) bool { return plan.IsVariable(s) }
