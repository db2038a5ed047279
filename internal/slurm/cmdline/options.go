package cmdline

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
)

// source identifies where an option was set. A source with a higher value takes precedence.
type source int

const (
	directive source = iota + 1
	variable
	commandLine
)

// setting is one occurrence of an option.
type setting struct {
	text     string
	from     source
	location string // such as "job.sh:3: "; empty on the command line
	order    int
	reported bool
}

func (s setting) variableText() string {
	if s.from != variable {
		return ""
	}
	return "(" + strings.TrimSuffix(s.location, ": ") + ")"
}

// Options holds the options of one command invocation, by long name.
type Options struct {
	table        []option
	inOrder      bool
	lenient      bool // skip the options that are unknown or malformed; see Scan
	settings     map[string]setting
	allValues    map[string][]string // the value of every occurrence of each option; only the highest-precedence source that sets the option counts
	settingCount int
	Err          error // the error for the first invalid value
}

func newOptions(s Syntax) *Options {
	return &Options{table: s.table(), inOrder: s.InOrder, settings: map[string]setting{}, allValues: map[string][]string{}}
}

func (o *Options) set(opt option, s setting) {
	name := opt.names[0]
	if previousSource := o.settings[name].from; s.from < previousSource {
		return
	} else if s.from > previousSource {
		delete(o.allValues, name)
	}
	o.settingCount++
	s.order = o.settingCount
	o.settings[name], o.allValues[name] = s, append(o.allValues[name], s.text)
}

// checkSupport rejects unsupported options, and prints one notice for the ignored options that it has not reported
// before.
func (p *Process) checkSupport(o *Options) error {
	var ignored []string
	for _, opt := range o.table {
		name := opt.names[0]
		switch s, ok := o.settings[name]; {
		case ok && name == "het-group":
			return Heterogeneous()
		case opt.support == levelRejected && p.MayIgnore(o, name):
			ignored = append(ignored, "--"+name+" "+s.variableText())
			o.Remove(name)
		case ok && opt.support == levelRejected:
			return fmt.Errorf("%s%w", s.location, Unsupported("--"+name).WithHint("remove the option or its variable; use --help to list the supported options"))
		case s.from == variable && p.Getenv("SLURM_JOB_ID") != "": // The notice was already printed when the job was submitted.
		case ok && opt.support == levelIgnored && !s.reported:
			s.reported = true
			o.settings[name], ignored = s, append(ignored, strings.TrimSpace("--"+name+" "+s.variableText()))
		}
	}
	if len(ignored) > 0 {
		p.Notice("Runink ignores %s", strings.Join(ignored, ", "))
	}
	return nil
}

// MayIgnore reports whether an unsupported option or value causes only a notice. That is so for a variable, which a
// site's profile may set for every command. scancel is the exception, because it would cancel other jobs than intended.
func (p *Process) MayIgnore(o *Options, name string) bool {
	return o.FromVariable(name) && p.Name != "scancel"
}

// Has reports whether an option was given.
func (o *Options) Has(name string) bool { return o.settings[name].from != 0 }

// FromVariable reports whether an option is set by the environment.
func (o *Options) FromVariable(name string) bool { return o.settings[name].from == variable }

// Text returns the raw value of an option.
func (o *Options) Text(name string) string { return o.settings[name].text }

// List returns the values of all occurrences of an option, split at commas.
func (o *Options) List(name string) []string {
	return strings.FieldsFunc(strings.Join(o.allValues[name], ","), func(r rune) bool { return r == ',' })
}

// Overrides reports whether option a was given and takes precedence over the conflicting option b.
func (o *Options) Overrides(a, b string) bool {
	x, y := o.settings[a], o.settings[b]
	return x.from > y.from || x.from == y.from && x.order > y.order
}

// Fail records an error for the value of an option. It does nothing if err is nil or an error is already recorded.
func (o *Options) Fail(name string, err error) {
	if err == nil || o.Err != nil {
		return
	}
	o.Err = fmt.Errorf("%s--%s=%.80s: %w", o.settings[name].location, name, o.Text(name), err)
	if !errors.Is(err, errs.Unimplemented) {
		o.Err = usageError{o.Err}
	}
}

// Choice returns the value of an option in lower case. It records an error if the value is not one of choices.
func (o *Options) Choice(name string, choices ...string) string {
	text := strings.ToLower(o.Text(name))
	if o.Has(name) && !slices.Contains(choices, text) {
		o.Fail(name, fmt.Errorf("expected one of %q", choices))
	}
	return text
}

// Value parses the value of an option, and records any error in o.Err. It returns the zero value if the option was
// not given.
func Value[T any](o *Options, name string, parse func(string) (T, error)) (v T) {
	if o.Has(name) {
		var err error
		v, err = parse(o.Text(name))
		o.Fail(name, err)
	}
	return v
}

// All returns the values of all occurrences of an option.
func (o *Options) All(name string) []string { return o.allValues[name] }

// Remove removes an option.
func (o *Options) Remove(name string) {
	delete(o.settings, name)
	delete(o.allValues, name)
}

// Rewrite replaces the value of an option that was given.
func (o *Options) Rewrite(name, text string) {
	s := o.settings[name]
	s.text = text
	o.settings[name] = s
}
