package cmdline

import (
	"io"
	"os"
	"os/exec"
	"strings"
)

// Word is a positional argument, or the value of an option, in a command line.
type Word struct {
	Option string // the long name; empty for a positional argument
	Value  string
	Index  int // of the argument that ends with Value
}

// Scanned is a command line that may be meant for Slurm, and may therefore have options that Runink does not know.
type Scanned struct {
	*Options        // from the variables and the command line
	Words    []Word // in the order of the command line
	// Program is the index of the script or program of a command with Syntax.InOrder, or the number of arguments if
	// there is none. Words does not include the program and its arguments.
	Program int
}

// Scan parses a command line, and skips the options that are unknown or malformed.
func (p *Process) Scan(s Syntax, args []string) Scanned {
	o := p.OptionsFromEnv(s)
	o.lenient = true
	words, program := o.scan(args, commandLine)
	return Scanned{Options: o, Words: words, Program: program}
}

// AddDirectives adds the options from a script's #SBATCH lines.
func (s Scanned) AddDirectives(script string) error {
	quiet := &Process{Stderr: io.Discard}
	return quiet.readSlurmDirectives(s.Options, "the script", script)
}

func (o *Options) scan(args []string, from source) (words []Word, program int) {
	optionsEnded := false
	for at := 0; at < len(args); at++ {
		arg := args[at]
		switch isOption := !optionsEnded && len(arg) > 1 && arg[0] == '-'; {
		case isOption && arg == "--":
			optionsEnded = true
		case isOption:
			if word, ok := o.scanOption(args[at:], from); ok {
				at += word.Index
				word.Index = at
				words = append(words, word)
			} else if o.inOrder && !strings.Contains(arg, "=") && at+1 < len(args) && isValue(args[at+1]) {
				at++
			}
		case o.inOrder && from == commandLine:
			return words, at
		default:
			words = append(words, Word{Value: arg, Index: at})
		}
	}
	return words, len(args)
}

// isValue guesses whether the word after an unknown option, such as that of a plugin, is its value and not the program.
func isValue(word string) bool {
	if _, err := exec.LookPath(word); err == nil || strings.HasPrefix(word, "-") {
		return false
	}
	info, err := os.Stat(word)
	if err != nil || info.IsDir() {
		return true
	} else if !info.Mode().IsRegular() {
		return false // a script in a pipe, which must not be read here
	}
	f, err := os.Open(word)
	if err != nil {
		return true
	}
	defer f.Close()
	start := make([]byte, 2)
	_, err = io.ReadFull(f, start)
	return err != nil || string(start) != "#!"
}

// scanOption parses the option in args[0]. For a group of short options, it returns the last one, which is the only
// one that can have a value.
func (o *Options) scanOption(args []string, from source) (word Word, ok bool) {
	parse, name := o.parseShort, args[0][1:]
	if long, isLong := strings.CutPrefix(args[0], "--"); isLong {
		parse, name = o.parseLong, long
	}
	before := o.settingCount
	rest, err := parse(name, args[1:], setting{from: from})
	if err != nil {
		return Word{}, false
	}
	for name, s := range o.settings {
		if s.order > before && s.order == o.settingCount {
			return Word{Option: name, Value: s.text, Index: len(args) - len(rest) - 1}, true
		}
	}
	return Word{}, false
}
