package cmdline

import (
	"fmt"
	"slices"
	"strings"
)

// Syntax lists the options of a command, separated by white space. Each is written as its long name, then other long
// names and letters after "|", then "=" if it takes a value or "?" if it may take one.
type Syntax struct {
	Built   string
	Tuning  string // accepted with a notice
	Refused string
	// Variables lists those that set options, each as NAME=OPTION. The option may be left out if it is the name without its first
	// word. A later variable overrides an earlier one.
	Variables string
	InOrder   bool // options end at the first argument, which is a program with options of its own
}

type support int

const (
	built support = iota
	tuning
	refused
)

type option struct {
	names   []string // the first is the long name by which the code knows it
	value   string   // "", "=" or "?"
	support support
}

func (s Syntax) table() (table []option) {
	for level, list := range []string{built: s.Built + " usage version|V", tuning: s.Tuning, refused: s.Refused} {
		for word := range strings.FieldsSeq(list) {
			names := strings.TrimRight(word, "=?")
			table = append(table, option{strings.Split(names, "|"), word[len(names):], support(level)})
		}
	}
	return table
}

// Names returns the names of each option. The first is its long name.
func (s Syntax) Names() (names [][]string) {
	for _, opt := range s.table() {
		names = append(names, opt.names)
	}
	return names
}

// Arguments returns the words that are no options.
func (s Syntax) Arguments(words []string) ([]string, error) {
	return newOptions(s).parse(words, commandLine, "")
}

// parse reads options as getopt_long(3) does, and returns the other arguments. place begins each error.
func (o *Options) parse(args []string, from source, place string) (rest []string, err error) {
	at := setting{from: from, place: place}
	for len(args) > 0 && err == nil {
		switch word := args[0]; {
		case word == "--":
			return append(rest, args[1:]...), nil
		case strings.HasPrefix(word, "--"):
			args, err = o.parseLong(word[2:], args[1:], at)
		case len(word) > 1 && word[0] == '-':
			args, err = o.parseShort(word[1:], args[1:], at)
		case o.inOrder:
			return args, nil
		default:
			rest, args = append(rest, word), args[1:]
		}
	}
	if err != nil {
		return nil, usageError{Invalid("%s%w", place, err).WithHint("--help lists the options")}
	}
	return rest, nil
}

func (o *Options) parseLong(word string, args []string, at setting) ([]string, error) {
	name, value, attached := strings.Cut(word, "=")
	opt, err := o.findLong(name)
	if err != nil {
		return nil, err
	}
	if attached && opt.value == "" {
		return nil, fmt.Errorf("option '--%s' doesn't allow an argument", opt.names[0])
	}
	at.text = value
	return o.take(opt, attached, args, at)
}

func (o *Options) parseShort(letters string, args []string, at setting) ([]string, error) {
	for i, letter := range letters {
		n := slices.IndexFunc(o.table, func(opt option) bool { return slices.Contains(opt.names, string(letter)) })
		if n < 0 {
			return nil, fmt.Errorf("invalid option -- %q", letter)
		}
		if o.table[n].value != "" {
			at.text = letters[i+1:]
			return o.take(o.table[n], at.text != "", args, at)
		}
		o.set(o.table[n], at)
	}
	return args, nil
}

// take sets an option, with the next argument as its value if it needs one.
func (o *Options) take(opt option, attached bool, args []string, at setting) ([]string, error) {
	if opt.value == "=" && !attached {
		if len(args) == 0 {
			return nil, fmt.Errorf("option '--%s' requires an argument", opt.names[0])
		}
		at.text, args = args[0], args[1:]
	}
	o.set(opt, at)
	return args, nil
}

// findLong returns the option of that name, or the only one that begins so.
func (o *Options) findLong(name string) (found option, err error) {
	var candidates []string
	for _, opt := range o.table {
		if len(name) > 1 && slices.Contains(opt.names, name) {
			return opt, nil
		}
		if name != "" && slices.ContainsFunc(opt.names, func(n string) bool { return len(n) > 1 && strings.HasPrefix(n, name) }) {
			found, candidates = opt, append(candidates, "--"+opt.names[0])
		}
	}
	if len(candidates) == 0 {
		err = fmt.Errorf("unrecognized option '--%s'", name)
	} else if len(candidates) > 1 {
		err = fmt.Errorf("option '--%s' is ambiguous; possibilities: %s", name, strings.Join(candidates, " "))
	}
	return found, err
}

// help lists the options that are built.
func (o *Options) help() string {
	var out strings.Builder
	out.WriteString("\nOptions, with the meaning that they have in Slurm:\n")
	for _, opt := range o.table {
		if opt.support != built {
			continue
		}
		short := ""
		if last := opt.names[len(opt.names)-1]; len(last) == 1 {
			short = "-" + last + ","
		}
		fmt.Fprintf(&out, "  %3s --%s%s\n", short, opt.names[0], map[string]string{"=": "=VALUE", "?": "[=VALUE]"}[opt.value])
	}
	return out.String() + "\nRunink's docs/jobs/commands.md describes the values and the differences from Slurm.\n"
}
