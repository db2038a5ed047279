package template

import (
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/lazyregexp"
)

// URI is like Text, but no value can change the structure of the URI or leave the directory that it names. A URL gets
// its values percent-encoded. Other URIs are taken literally, so a value that would need escaping is refused there.
// Only a parameter that is a path's whole first element, as in file://${dir}/a.csv, can name any place.
//
// Errors: Invalid.
func URI(uri string, values map[string]string) (string, error) {
	scheme, _, _ := strings.Cut(uri, "://")
	isURL := slices.Contains([]string{"http", "https", "postgres", "postgresql", "mysql"}, scheme)
	return replace(uri, values, func(r reference) (string, error) {
		if r.isLocation() && !isURL {
			return r.value, nil
		}
		text, fault := r.value, r.faultInPath()
		if isURL {
			text, fault = r.percentEncoded(), ""
		}
		if r.namesParent(text) && !(isURL && r.isInQuery()) {
			fault = "leads to a parent directory"
		}
		if fault != "" {
			return "", errs.E(errs.Invalid, op, "the value of parameter %s %s, which is not allowed at its place in %s", r.name, fault, uri).
				WithHint("write that part in the URI itself, or let one parameter give a file's whole path or directory, as in file://${%s}", r.name)
		}
		return text, nil
	})
}

func (r reference) startsPath() bool { return strings.HasSuffix(r.before, "://") }

func (r reference) isInQuery() bool { return strings.Contains(r.before, "?") }

func (r reference) isLocation() bool {
	return r.startsPath() && (r.after == "" || r.after[0] == '/')
}

func (r reference) faultInPath() string {
	switch {
	case strings.ContainsAny(r.value, "*?["):
		return "has a wildcard"
	case strings.ContainsFunc(r.value, unicode.IsControl):
		return "has a control character"
	case strings.Contains(r.value, "//"), r.startsPath() && strings.HasPrefix(r.value, "/"):
		return "has an absolute path"
	}
	return ""
}

// percentEncoded keeps the colons of times and ports. It keeps slashes only if the value starts the URL's path.
func (r reference) percentEncoded() string {
	text := strings.NewReplacer("+", "%20", "%3A", ":").Replace(url.QueryEscape(r.value))
	if strings.Count(r.before, "/") == len("///") && strings.HasSuffix(r.before, "/") && !r.isInQuery() {
		return strings.ReplaceAll(text, "%2F", "/")
	}
	return text
}

var referencePattern = lazyregexp.New(`\$\{[^}]*\}`)

// namesParent reports whether the reference's text has a path element "..", or forms one with its neighbours.
func (r reference) namesParent(text string) bool {
	before := r.before[strings.LastIndexByte(r.before, '/')+1:]
	after := referencePattern().ReplaceAllString(r.after, "")
	if end := strings.IndexAny(after, "/?"); end >= 0 {
		after = after[:end]
	}
	return slices.Contains(strings.Split(before+text+after, "/"), "..")
}
