package docs

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"
)

// notRunMark begins a comment that stands right below a heading, and gives a reason.
const notRunMark = "<!-- commands not run here: "

// notRun reports whether a mark stands below the title of the page, or below the heading of the section with this line.
func notRun(page string, line int) bool {
	marked, inBlock := false, false
	for i, l := range strings.Split(page, "\n")[:line] {
		switch {
		case fence.MatchString(l):
			inBlock = !inBlock
		case strings.HasPrefix(l, notRunMark) && i == 1:
			return true
		case strings.HasPrefix(l, notRunMark):
			marked = true
		case strings.HasPrefix(l, "#") && !inBlock:
			marked = false
		}
	}
	return marked
}

func TestNotRun(t *testing.T) {
	const mark = notRunMark + "why -->"
	page := "# Title\n    a\n## One\n" + mark + "\n```\n# comment\nb\n```\n## Two\n    c"
	for line, want := range map[int]bool{2: false, 7: true, 10: false} {
		if got := notRun(page, line); got != want {
			t.Errorf("line %d: %v", line, got)
		}
	}
	if !notRun("# Title\n"+mark+"\n## One\n    a", 4) {
		t.Error("a mark below the title does not cover the page")
	}
}

// helpTexts asks runink which commands and flags it has.
type helpTexts struct {
	program string
	of      map[string]string // by the words of the command
}

var (
	commandWord = regexp.MustCompile(`^[a-z][a-z-]*$`)
	flagWord    = regexp.MustCompile(`^--?[a-zA-Z][\w-]*`)
	// endOfCommand is where the arguments of another program begin.
	endOfCommand = regexp.MustCompile(` (--|\||>|<|\$\(\S+) `)
)

// exists checks the targets of a make command, and the subcommands and flags of a runink command, without running them.
func (h helpTexts) exists(t *testing.T, text string) error {
	t.Helper()
	words := strings.Fields(endOfCommand.Split(text, 2)[0])
	if words[0] == "make" {
		return targetsExist(t, words[1:])
	}
	if words[0] != "runink" && words[0] != "bin/runink" {
		return nil
	}
	var path []string
	help := h.text(t, nil)
	for _, word := range words[1:] {
		if commandWord.MatchString(word) && strings.Contains(help, " [command]\n") {
			next := h.text(t, append(path, word))
			if next != help && strings.Contains(next, "Usage:") {
				path, help = append(path, word), next
			} else if !strings.Contains(help, "[flags]\n") { // It takes no arguments of its own.
				return fmt.Errorf("runink %s has no command %q", strings.Join(path, " "), word)
			}
		}
		if flag := flagWord.FindString(word); flag != "" && !regexp.MustCompile(`\s`+flag+`[\s,\[]`).MatchString(help) {
			return fmt.Errorf("runink %s has no flag %s", strings.Join(path, " "), flag)
		}
	}
	return nil
}

func (h helpTexts) text(t *testing.T, path []string) string {
	t.Helper()
	key := strings.Join(path, " ")
	if _, ok := h.of[key]; !ok {
		out, err := exec.CommandContext(t.Context(), h.program, strings.Fields(key+" --help")...).Output()
		if err != nil {
			out = []byte(err.Error())
		}
		h.of[key] = string(out)
	}
	return h.of[key]
}

// targetsExist checks the arguments of make up to the first variable.
func targetsExist(t *testing.T, args []string) error {
	t.Helper()
	help := exec.CommandContext(t.Context(), "make", "help")
	help.Dir = root
	out, err := help.Output()
	if err != nil {
		return err
	}
	for _, target := range args {
		if strings.Contains(target, "=") {
			break
		}
		if !strings.Contains(string(out), "  "+target+" ") {
			return fmt.Errorf("make help lists no target %s", target)
		}
	}
	return nil
}

// wrongCommandsAreNoticed is part of TestCommands, which has built the program.
func wrongCommandsAreNoticed(t *testing.T, h helpTexts) {
	t.Helper()
	for _, text := range []string{"runink frobnicate", "runink node frobnicate n1", "runink node drain n1 --why", "runink ps --al", "make images"} {
		if h.exists(t, text) == nil {
			t.Errorf("%q passed", text)
		}
	}
}
