package scripttest

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// longOutput is the line count at which a script stores only the first and last lines of an output, plus a digest.
const longOutput = 50

// outputs returns every file that a run wrote to dir, in the form that a script stores. It omits empty dead letter
// files, and those of a failed run, which depend on the size of chunks.
func (s *script) outputs(dir string, p *plan.Plan) (map[string]string, error) {
	out, files := map[string]string{}, os.DirFS(dir)
	return out, fs.WalkDir(files, ".", func(name string, d fs.DirEntry, err error) error {
		if _, input := s.inputs[name]; err != nil || input || d.IsDir() || strings.Contains(name, ".failed.") {
			return err
		}
		data, err := fs.ReadFile(files, name)
		if err != nil {
			return err
		}
		lines := slices.Collect(strings.Lines(string(data)))
		digested := string(data)
		switch {
		case slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return b.Kind == plan.KindDLQ && b.URI == "file://"+name }):
			if len(lines) == 0 {
				return nil
			}
			if err := sortDeadLetters(lines); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			digested = withoutLines(withoutOriginals(strings.Join(lines, "")))
		case s.anyOrder[name]:
			header := 0
			if strings.HasSuffix(name, ".csv") {
				header = min(1, len(lines))
			}
			slices.Sort(lines[header:])
			digested = strings.Join(lines, "")
		}
		if n := len(lines); n >= longOutput {
			gap := fmt.Sprintf("... %d lines in all, SHA-256 %.8x\n", n, sha256.Sum256([]byte(digested)))
			lines = slices.Concat(lines[:5], []string{gap}, lines[n-3:])
		}
		out[name] = strings.Join(lines, "")
		return nil
	})
}

// sortDeadLetters sorts dead letters by source position. Their order in the file depends on the chunk size and on
// how the pipeline is sliced.
func sortDeadLetters(lines []string) error {
	type position struct {
		Source string
		Offset int64
	}
	positions := map[string]position{}
	for _, line := range lines {
		var p position
		if err := json.Unmarshal([]byte(line), &p); err != nil {
			return err
		}
		positions[line] = p
	}
	slices.SortFunc(lines, func(a, b string) int {
		return cmp.Or(cmp.Compare(positions[a].Source, positions[b].Source), cmp.Compare(positions[a].Offset, positions[b].Offset), cmp.Compare(a, b))
	})
	return nil
}

var originalFieldRE = regexp.MustCompile(`(?m)^(\{"kind":.*),"original(_base64)?":".*"\}$`)

// withoutOriginals removes the "original" member from dead letters, because only the source's slice has the original
// bytes.
func withoutOriginals(text string) string { return originalFieldRE.ReplaceAllString(text, "$1}") }

var lineNumberRE = regexp.MustCompile(`("offset":\d+),"line":\d+|line \d+ \((byte \d+)\)`)

// withoutLines removes the line numbers from dead letters and errors. A task that reads a range of a file does not know them.
func withoutLines(text string) string { return lineNumberRE.ReplaceAllString(text, "$1$2") }

var columnNumberRE = regexp.MustCompile(`^(pipeline\.dsl:\d+):\d+`)

// firstLine returns the first line of an error without the column number, which changes when the pipeline is split
// into slices.
func firstLine(err error, dir string) string {
	line, _, _ := strings.Cut(strings.ReplaceAll(err.Error(), dir+"/", ""), "\n")
	return columnNumberRE.ReplaceAllString(line, "$1") + "\n"
}

// columns lists the columns of each sink with their types.
func columns(p *plan.Plan) string {
	var text strings.Builder
	for _, b := range p.Blocks {
		if b.Kind != plan.KindSink {
			continue
		}
		for _, f := range p.Schemas[b.In[0]].Fields {
			fmt.Fprintf(&text, "%s: %s %s", b.Name, f.Name, f.Type)
			if f.Nullable {
				text.WriteString(" or null")
			}
			text.WriteString("\n")
		}
	}
	return text.String()
}
