package cmdline

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
)

// maxScript is the maximum number of bytes that sbatch reads, so that it does not load a large data file that was
// submitted by mistake. The cluster's own limit on scripts is lower.
const maxScript = 1 << 20

// readScript reads a batch script and converts it to a form that Linux can execute.
func (p *Process) readScript(name string, r io.Reader) ([]byte, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxScript+1))
	if err != nil {
		return nil, err
	}
	text := bytes.TrimPrefix(raw, []byte("\ufeff"))
	if first, _, _ := bytes.Cut(text, []byte("\n")); bytes.Contains(first, []byte("\r")) {
		text = []byte(strings.NewReplacer("\r\r\n", "\n", "\r\n", "\n", "\r", "\n").Replace(string(text)))
	}
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		return nil, Invalid("%s: Batch script is empty", name)
	case bytes.Contains(text, []byte{0}):
		return nil, Invalid("%s: the batch script contains a NUL byte", name).WithHint("save the script as UTF-8, not UTF-16; to submit a binary, use --wrap")
	case !bytes.HasPrefix(text, []byte("#!")):
		return nil, Invalid("%s:1: This does not look like a batch script, which begins with #!", name).WithHint("make its first line #!/bin/sh, or specify another interpreter")
	case len(raw) > maxScript:
		return nil, Invalid("%s: the batch script is too large", name).WithHint("move data from the script into a file")
	case !bytes.Equal(text, raw):
		p.Notice("%s has DOS or Mac line breaks or a byte order mark; the job runs a converted copy", name)
	}
	if at := bytes.Index(text, []byte("\r\n")); at >= 0 {
		return nil, Invalid("%s:%d: the batch script mixes DOS and UNIX line breaks", name, 1+bytes.Count(text[:at], []byte("\n"))).
			WithHint("convert it with dos2unix")
	}
	return text, nil
}

// readDirectives adds the options from the #SBATCH lines that precede the script's first command.
func (p *Process) readDirectives(o *Options, name, script string) error {
	if err := p.readSlurmDirectives(o, name, script); err != nil || o.Has("ignore-pbs") {
		return err
	}
	p.noteForeignDirectives(name, script)
	return nil
}

// noteForeignDirectives prints a notice if the script's header has the directives of another scheduler.
func (p *Process) noteForeignDirectives(name, script string) {
	for i, line := range strings.Split(script, "\n") {
		switch words := strings.Fields(line); {
		case len(words) == 0:
		case words[0][0] != '#':
			return
		case words[0] == "#PBS" || words[0] == "#BSUB":
			p.Notice("%s:%d: Runink does not support #PBS and #BSUB lines, so the job may lack their options; rewrite them as #SBATCH lines, or pass --ignore-pbs", name, i+1)
			return
		}
	}
}

func (p *Process) readSlurmDirectives(o *Options, name, script string) error {
	inHeader := true
	for i, line := range strings.Split(script, "\n") {
		text, isDirective := strings.CutPrefix(line, "#SBATCH")
		switch trimmed := strings.TrimSpace(line); {
		case isDirective && !inHeader:
			p.Notice("%s:%d: #SBATCH lines after the first command are ignored, as in Slurm", name, i+1)
			return nil
		case isDirective:
			if err := o.parseDirective(text, fmt.Sprintf("%s:%d: ", name, i+1)); err != nil {
				return err
			}
		case !inHeader && strings.HasPrefix(line, "#!"):
			return nil // the directives that follow belong to a script in a here-document
		case inHeader && strings.HasPrefix(trimmed, "#SBATCH"):
			p.Notice("%s:%d: an indented #SBATCH line is ignored, as in Slurm", name, i+1)
		case trimmed != "" && trimmed[0] != '#':
			inHeader = false
		}
	}
	return nil
}

func (o *Options) parseDirective(text, location string) error {
	words, err := SplitWords(text)
	if o.lenient {
		o.scan(words, directive)
		return nil
	}
	if err != nil {
		return usageError{Invalid("%s%w", location, err)}
	}
	positional, err := o.parse(words, directive, location)
	switch {
	case len(positional) == 0:
		return err
	case positional[0] == "hetjob" || positional[0] == "packjob" || positional[0] == ":":
		return fmt.Errorf("%s%w", location, Heterogeneous())
	}
	return usageError{Invalid("%s%+q is not an option", location, positional[0]).WithHint("quote values that contain spaces, and start comments with #")}
}

// SplitWords splits a directive at spaces and tabs. It honours quotes and backslash escapes, and an unquoted #
// starts a comment.
func SplitWords(line string) (words []string, err error) {
	var word []byte
	var quote byte
	inWord := false
	for i := 0; i < len(line) && (quote != 0 || line[i] != '#'); i++ {
		switch c := line[i]; {
		case c == '\\' && i+1 < len(line):
			i++
			word, inWord = append(word, line[i]), true
		case quote != 0 && c == quote:
			quote = 0
		case quote == 0 && (c == '"' || c == '\''):
			quote, inWord = c, true
		case quote != 0 || c != ' ' && c != '\t':
			word, inWord = append(word, c), true
		case inWord:
			words, word, inWord = append(words, string(word)), nil, false
		}
	}
	if quote != 0 {
		return nil, errors.New("unterminated quote")
	}
	if inWord {
		words = append(words, string(word))
	}
	return words, nil
}
