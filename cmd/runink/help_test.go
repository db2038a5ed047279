package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/runink/runink/tools/testenv"
)

// usageProblem returns the reason why the command line's flags or arguments are invalid, or "" if they are valid. It
// does not run the command.
func usageProblem(line string) string {
	var args []string
	for _, a := range regexp.MustCompile(`'[^']*'|"[^"]*"|(?:\$\([^)]*\)|\S)+`).FindAllString(line, -1) {
		if a[0] == '#' || a == "2>" || strings.Trim(a, "|<>") == "" { // The rest is for the shell.
			break
		}
		args = append(args, strings.Trim(a, `'"`))
	}
	c, rest, err := newRootCmd().Find(args)
	if err != nil {
		return err.Error()
	}
	if err := c.ParseFlags(rest); err != nil {
		return err.Error()
	}
	if c.HasSubCommands() && !c.Runnable() && len(c.Flags().Args()) > 0 {
		return c.CommandPath() + " has no subcommand " + c.Flags().Arg(0)
	}
	if err := c.ValidateArgs(c.Flags().Args()); err != nil {
		return err.Error()
	}
	return ""
}

// invocation matches a runink command in a line of text.
var invocation = regexp.MustCompile(`(?:^|[\s|=…])(?:bin/)?runink ([a-z].*)$`)

// TestHelpExamplesParse checks that every command has an example, and that every example uses valid flags and
// arguments.
func TestHelpExamplesParse(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			walk(sub)
		}
		if c.Hidden || c.Name() == "help" || c.Name() == "completion" || c.HasParent() && c.Parent().Name() == "completion" || c.Parent() == nil {
			return
		}
		n := 0
		for line := range strings.Lines(strings.ReplaceAll(c.Example, "\\\n", " ")) {
			m := invocation.FindStringSubmatch(strings.TrimSpace(line))
			if m == nil {
				t.Errorf("%s: %q is not a runink command", c.CommandPath(), line)
				continue
			}
			n++
			if problem := usageProblem(m[1]); problem != "" {
				t.Errorf("%s: example %q: %s", c.CommandPath(), line, problem)
			}
		}
		if n == 0 {
			t.Errorf("%s has no example", c.CommandPath())
		}
	}
	walk(newRootCmd())
}

// The placeholder for a flag's value must be one word. pflag takes it from the first backquoted text in the usage
// string, so quoting a command there turns the command into the placeholder.
func TestFlagPlaceholdersAreOneWord(t *testing.T) {
	multiWord := regexp.MustCompile(`--[a-z-]+ \S+( \S+)+   `)
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		for _, m := range multiWord.FindAllString(c.Flags().FlagUsages(), -1) {
			t.Errorf("%s: the flag placeholder has several words: %s", c.CommandPath(), m)
		}
		for _, sub := range c.Commands() {
			walk(sub)
		}
	}
	walk(newRootCmd())
}

// TestDocumentedCommandsParse checks that the commands in the documentation use valid flags and arguments.
func TestDocumentedCommandsParse(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	n := 0
	files := []string{"README.md", "examples/flights/flights.dsl", "examples/flights/README.md", "tools/qemucluster/main.go"}
	pages, err := filepath.Glob(filepath.Join("..", "..", "docs", "*", "*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("%d pages in docs: %v", len(pages), err)
	}
	for _, page := range pages {
		files = append(files, strings.TrimPrefix(page, "../../"))
	}
	for _, file := range files {
		text, err := os.ReadFile(filepath.Join("..", "..", file))
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			m := regexp.MustCompile(`^(?:#.*: | {2,4})?(?:bin/)?runink ([a-z].*)$`).FindStringSubmatch(strings.TrimRight(line, "\n"))
			if m == nil {
				continue
			}
			n++
			if problem := usageProblem(strings.ReplaceAll(m[1], "%s", "x")); problem != "" {
				t.Errorf("%s: invalid command %q: %s", file, line, problem)
			}
		}
	}
	if n < 6 {
		t.Errorf("found only %d commands", n)
	}
}
