package slurm

import (
	"io"
	"os"
	"slices"
	"strings"
	"testing"
)

// Every option in Slurm's manual must be in the command's table, as supported, ignored or rejected. Its environment
// variables must set that option.
func TestEachDocumentedOptionAndVariableIsKnown(t *testing.T) {
	text, err := os.ReadFile("testdata/manual.list")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n")[1:] {
		words := strings.Fields(line)
		c, long := commands()[words[0]], words[1][2:]
		all := c.options.Names()
		at := slices.IndexFunc(all, func(names []string) bool { return names[0] == long })
		if at < 0 {
			t.Errorf("%s does not recognize --%s", words[0], long)
			continue
		}
		for _, word := range words[2:] {
			if letter, ok := strings.CutPrefix(word, "-"); ok {
				if !slices.Contains(all[at], letter) {
					t.Errorf("%s does not accept %s for --%s", words[0], word, long)
				}
				continue
			}
			p, _ := newTestProcess(t, word+"=1 "+words[0], "", io.Discard, io.Discard)
			if o := p.OptionsFromEnv(c.options); !o.FromVariable(long) && !o.FromVariable("max-switch-wait") { // the latter is the time of --switches
				t.Errorf("%s does not accept %s for --%s", words[0], word, long)
			}
		}
	}
}

func TestEachVariableSetsAnOption(t *testing.T) {
	for name, c := range commands() {
		for entry := range strings.FieldsSeq(c.options.Variables) {
			variable, _, _ := strings.Cut(entry, "=")
			p, _ := newTestProcess(t, variable+"=1 "+name, "", io.Discard, io.Discard)
			o := p.OptionsFromEnv(c.options)
			if !slices.ContainsFunc(c.options.Names(), func(names []string) bool { return o.Has(names[0]) }) {
				t.Errorf("%s does not set any option of %s", variable, name)
			}
		}
	}
}

func TestQueriesPrintNoticesOnlyToATerminal(t *testing.T) {
	a := startAgent(t, &recordingAgent{})
	for line, want := range map[string]bool{"sinfo -v -O port": false, "sacct -o AveRSS": false, "squeue -O AssocID": false, "sbatch --hint=x --wrap true": true} {
		var stderr strings.Builder
		p, args := newTestProcess(t, line, "", io.Discard, &stderr)
		p.Socket, p.StderrIsTerminal = a.socket, false
		if code := p.main(t.Context(), args); code != 0 || strings.Contains(stderr.String(), "notice") != want {
			t.Errorf("%s: exit %d with %q; want exit 0, and a notice: %t", line, code, &stderr, want)
		}
	}
}
