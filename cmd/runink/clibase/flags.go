package clibase

import (
	"errors"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/lang"
)

// OneOf returns an error if a flag's value is not one of the allowed values.
func OneOf(flag, value string, allowed ...string) error {
	for _, a := range allowed {
		if value == a {
			return nil
		}
	}
	e := errs.E(errs.Invalid, "", "%q is not one of %s", value, strings.Join(allowed, ", ")).WithField(flag).WithHint("use one of the listed values")
	if suggestion := lang.DidYouMean(value, allowed); suggestion != "" {
		e = e.WithHint("%s", suggestion)
	}
	return e
}

// ParsePairs parses NAME=VALUE flag values.
func ParsePairs(flag string, all []string) (map[string]string, error) {
	out := map[string]string{}
	for _, s := range all {
		k, v, ok := strings.Cut(s, "=")
		if !ok || k == "" {
			return nil, errs.E(errs.Invalid, "run", "%q is not NAME=VALUE", s).WithField(flag).WithHint("write %s NAME=VALUE, without spaces around =", flag)
		}
		if _, dup := out[k]; dup {
			return nil, errs.E(errs.Invalid, "run", "%q is specified twice", k).WithField(flag).WithHint("remove one of them")
		}
		out[k] = v
	}
	return out, nil
}

// ResolveParams calls engine.Resolve and adds the flag name to its errors.
func ResolveParams(p *plan.Plan, params map[string]string) (map[string]string, error) {
	values, err := engine.Resolve(p, params)
	if err == nil {
		return values, nil
	}
	e := errs.E(errs.KindOf(err), "run", "%w", err).WithField("--param")
	if paramErr, ok := errors.AsType[*errs.Error](err); ok {
		e = errs.E(paramErr.Kind, "run", "%w", paramErr.Err).WithField("--param "+paramErr.Field).WithHint("%s", paramErr.Hint)
	}
	if len(p.Params) == 0 {
		e = e.WithHint("the pipeline has no parameters; declare one with @param(…) above Feature")
	}
	return nil, e
}
