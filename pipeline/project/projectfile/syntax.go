package projectfile

import (
	"errors"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/internal/lazyregexp"
)

// document returns the top node of the file's only document, or nil after an error.
func (p *parser) document(text string) *yaml.Node {
	top := &yaml.Node{Kind: yaml.MappingNode, Line: 1, Column: 1}
	decoder := yaml.NewDecoder(strings.NewReader(text))
	for isFirst := true; ; {
		var document yaml.Node
		switch err := decoder.Decode(&document); {
		case errors.Is(err, io.EOF):
			return top
		case err != nil:
			p.reportSyntax(text, err)
			return nil
		case document.Content[0].Tag == nullTag:
		case isFirst:
			top, isFirst = document.Content[0], false
		default:
			p.report(document.Content[0], "the file has a second YAML document").WithHint("remove the --- above it")
			return nil
		}
	}
}

var syntaxError = lazyregexp.New(`^yaml: (?:line (\d{1,9}): )?`)

// reportSyntax prefers a cause that it can see itself, because the library's messages do not name those.
func (p *parser) reportSyntax(text string, err error) {
	for i, line := range strings.Split(text, "\n") {
		at := &yaml.Node{Line: i + 1}
		switch {
		case !utf8.ValidString(line):
			p.report(at, "invalid YAML: the line is not UTF-8").WithHint("save the file as UTF-8")
		case strings.HasPrefix(strings.TrimLeft(line, " "), "\t") && strings.TrimSpace(line) != "":
			p.report(at, "invalid YAML: the line is indented with a tab").WithHint("indent with spaces")
		case strings.HasPrefix(line, "```"):
			p.report(at, "invalid YAML: the line is a Markdown fence").WithHint("remove the lines with ```")
		default:
			continue
		}
		return
	}
	at := &yaml.Node{}
	if m := syntaxError().FindStringSubmatch(err.Error()); m != nil {
		at.Line, _ = strconv.Atoi(m[1]) // Some errors have no line.
	}
	p.report(at, "invalid YAML: %s", syntaxError().ReplaceAllString(err.Error(), "")).WithHint("correct the syntax; put a value that contains ${…} in quotes")
}
