package slurm

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// source is where an option was given. A higher source overrides a lower one.
type source int

const (
	directive source = iota + 1
	variable
	commandLine
)

// setting is one use of an option.
type setting struct {
	text     string
	from     source
	place    string // such as "job.sh:3: "; empty on the command line
	order    int
	reviewed bool
}

// options holds the options of one call of a command, by their long names.
type options struct {
	table   []option
	inOrder bool
	given   map[string]setting
	all     map[string][]string // the values of all uses in the highest source
	uses    int
	err     error // the first wrong value
}

func newOptions(s syntax) *options {
	return &options{table: s.table(), inOrder: s.inOrder, given: map[string]setting{}, all: map[string][]string{}}
}

func (o *options) set(opt option, s setting) {
	name := opt.names[0]
	if before := o.given[name].from; s.from < before {
		return
	} else if s.from > before {
		delete(o.all, name)
	}
	o.uses++
	s.order = o.uses
	o.given[name], o.all[name] = s, append(o.all[name], s.text)
}

func (o *options) readEnvironment(getenv func(string) string) {
	for _, opt := range o.table {
		if opt.variable == "" {
			continue
		}
		text := getenv(opt.variable)
		if off := opt.value != "=" && (text == "0" || text == "no"); text != "" && !off {
			o.set(opt, setting{text: text, from: variable, place: opt.variable + ": "})
		}
	}
}

// review refuses the options that are not built, and gives one notice for new options that have no effect.
func (o *options) review(notice func(string, ...any)) error {
	var ignored []string
	for _, opt := range o.table {
		name := opt.names[0]
		switch s, ok := o.given[name]; {
		case ok && opt.support == refused:
			return fmt.Errorf("%s%w", s.place, unsupported("--"+name).WithHint("remove the option; --help lists the supported ones"))
		case ok && opt.support == tuning && !s.reviewed:
			s.reviewed = true
			o.given[name], ignored = s, append(ignored, "--"+name)
		}
	}
	if len(ignored) > 0 {
		notice("Runink ignores %s", strings.Join(ignored, ", "))
	}
	return nil
}

func (o *options) has(name string) bool { return o.given[name].from != 0 }

func (o *options) text(name string) string { return o.given[name].text }

// list returns the comma-separated values of all uses of an option.
func (o *options) list(name string) []string {
	return strings.FieldsFunc(strings.Join(o.all[name], ","), func(r rune) bool { return r == ',' })
}

// overrides reports whether option a was given, and counts rather than its opposite b.
func (o *options) overrides(a, b string) bool {
	x, y := o.given[a], o.given[b]
	return x.from > y.from || x.from == y.from && x.order > y.order
}

// fail records what is wrong with the value of an option, unless an earlier value was wrong.
func (o *options) fail(name string, err error) {
	if err == nil || o.err != nil {
		return
	}
	o.err = fmt.Errorf("%s--%s=%.80s: %w", o.given[name].place, name, o.text(name), err)
	if !errors.Is(err, errs.Unimplemented) {
		o.err = usageError{o.err}
	}
}

// choice returns the value of an option in lower case. It must be one of the words.
func (o *options) choice(name string, words ...string) string {
	text := strings.ToLower(o.text(name))
	if o.has(name) && !slices.Contains(words, text) {
		o.fail(name, fmt.Errorf("expected one of %q", words))
	}
	return text
}

// value parses an option. It returns the zero value if the option was not given, and records an error in o.err.
func value[T any](o *options, name string, parse func(string) (T, error)) (v T) {
	if o.has(name) {
		var err error
		v, err = parse(o.text(name))
		o.fail(name, err)
	}
	return v
}
