package operator

import (
	"fmt"
	"os"
	"regexp"
	"strings"
)

// RunbookCommands returns the arguments of each runink command in the code blocks of one section of a page.
func RunbookCommands(page, heading string) (lines []string, _ error) {
	text, err := os.ReadFile(page)
	if err != nil {
		return nil, err
	}
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, command := range regexp.MustCompile(`(?m)^ *runink (.*)`).FindAllStringSubmatch(section, -1) {
		lines = append(lines, command[1])
	}
	if len(lines) == 0 {
		return nil, fmt.Errorf("%s has no commands under %q", page, heading)
	}
	return lines, nil
}
