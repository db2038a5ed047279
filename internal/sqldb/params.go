package sqldb

import (
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/sdk/connector"
)

// Dialect says how parameters are written into a query. They cannot be bound by the protocol, because COPY takes none.
type Dialect struct {
	// Tokens is a result of TokensOf.
	Tokens *regexp.Regexp
	// Literal returns a constant of the parameter's type. value is nil or a result of rule.Param. The text must have none of the
	// value's quotes, spaces or operators, so that a value stays data even where Tokens reads a query differently than the server.
	Literal func(p connector.Param, value any) (string, error)
}

// TokensOf returns Dialect.Tokens for the patterns of comments, and of strings and quoted names.
func TokensOf(comments, quoted string) *regexp.Regexp {
	return regexp.MustCompile(`(?s)(` + comments + `)|(` + quoted + `)|\$\{\w*\}?`)
}

// bind replaces each ${name} in a query.
func (d Dialect) bind(query string, params []connector.Param) (string, error) {
	if !strings.Contains(query, "${") {
		return query, nil
	}
	var out strings.Builder
	end := 0
	for _, m := range d.Tokens.FindAllStringSubmatchIndex(query, -1) {
		token, isComment, isQuoted := query[m[0]:m[1]], m[2] >= 0, m[4] >= 0
		if isQuoted && strings.Contains(token, "${") {
			return "", connector.InvalidField(OptionQuery, "write ${name} without quotes; it is a value of the parameter's type", "parameters are not substituted inside quotes")
		}
		if isComment || isQuoted {
			continue
		}
		literal, err := d.literalOf(token, params)
		if err != nil {
			return "", err
		}
		out.WriteString(query[end:m[0]] + " " + literal + " ")
		end = m[1]
	}
	return out.String() + query[end:], nil
}

func (d Dialect) literalOf(reference string, params []connector.Param) (_ string, err error) {
	i := slices.IndexFunc(params, func(p connector.Param) bool { return reference == "${"+p.Name+"}" })
	if i < 0 {
		return "", connector.InvalidField(OptionQuery, "write ${name}, and declare the name with @param", "unknown parameter %s", reference)
	}
	var value any
	if p := params[i]; p.Value != nil {
		if value, err = rule.Param(p.Type, *p.Value); err != nil {
			return "", connector.InvalidField(OptionQuery, "pass a value of type "+p.Type, "parameter %s: %v", p.Name, err)
		}
	}
	return d.Literal(params[i], value)
}

// RejectParameters rejects ${name} in an endpoint's options other than query=, because the server would treat it as literal text.
func RejectParameters(e connector.Endpoint) error {
	for name, value := range e.Options {
		if name != OptionQuery && strings.Contains(value, "${") {
			return connector.InvalidField(name, "use the parameter in query=, or a variable of a project", "%s= cannot contain parameters", name)
		}
	}
	return nil
}
