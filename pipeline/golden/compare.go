package golden

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
)

// Compare returns a message for each golden file that differs from the run's output. p is the result of Plan, and
// out is the directory that was passed to Plan.
func (c *Case) Compare(p *plan.Plan, out string) (differences []string, err error) {
	got, stale, err := c.outputs(p, out)
	if err != nil {
		return nil, err
	}
	for file, content := range mapsx.Sorted(got) {
		want, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) {
			differences = append(differences, file+": the file is missing; --update writes it")
		} else if err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err)
		} else if line, description := difference(string(content), string(want)); description != "" {
			differences = append(differences, fmt.Sprintf("%s:%d: %s", file, line, description))
		}
	}
	for _, file := range stale {
		differences = append(differences, file+": the pipeline has no such output; --update removes the file")
	}
	return differences, nil
}

// Update replaces the golden files with the run's output, and returns the files that it wrote or removed. p and out
// are the same as for Compare.
func (c *Case) Update(p *plan.Plan, out string) (changed []string, err error) {
	got, stale, err := c.outputs(p, out)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Join(c.Dir, wantDir), 0o755); err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err)
	}
	for file, content := range mapsx.Sorted(got) {
		if want, err := os.ReadFile(file); err == nil && bytes.Equal(want, content) {
			continue
		}
		if err := fsx.WriteFileAtomic(file, content, 0o644); err != nil {
			return changed, errs.Wrap(op, err)
		}
		changed = append(changed, file)
	}
	for _, file := range stale {
		if err := os.Remove(file); err != nil {
			return changed, errs.E(errs.Invalid, op, "%w", err)
		}
		changed = append(changed, file)
	}
	return changed, nil
}

// outputs returns the run's output keyed by golden file path, and the stale golden files that match no output. It
// omits annotations, because they contain the time of the run.
func (c *Case) outputs(p *plan.Plan, out string) (got map[string][]byte, stale []string, err error) {
	got = map[string][]byte{}
	for _, b := range p.Blocks {
		if b.Kind != plan.KindSink && b.Kind != plan.KindDLQ {
			continue
		}
		text, err := os.ReadFile(filepath.Join(out, outputFileName(&b)))
		if err == nil && b.Kind == plan.KindDLQ {
			text, err = normalizeDeadLetters(text)
		}
		if err != nil {
			return nil, nil, errs.E(errs.Internal, op, "%w", err)
		}
		got[filepath.Join(c.Dir, wantDir, outputFileName(&b))] = text
	}
	stale, err = entries(filepath.Join(c.Dir, wantDir))
	return got, slices.DeleteFunc(stale, func(file string) bool { _, ok := got[file]; return ok }), err
}

// normalizeDeadLetters removes details that may change between releases. It drops each dead letter's "error" field,
// which holds a message, and its "line", which is not always known. It sorts the dead letters by source position.
func normalizeDeadLetters(text []byte) (out []byte, err error) {
	type deadLetter struct {
		Source, File string
		Offset       int64
		line         []byte
	}
	var letters []deadLetter
	for line := range bytes.Lines(text) {
		var l deadLetter
		if err := json.Unmarshal(line, &l); err != nil {
			return nil, err
		}
		var members [][]byte
		rawjson.Members(line, func(name, value []byte) bool {
			if string(name) != `"error"` && string(name) != `"line"` {
				members = append(members, slices.Concat(name, []byte(":"), value))
			}
			return true
		})
		l.line = fmt.Appendf(nil, "{%s}\n", bytes.Join(members, []byte(",")))
		letters = append(letters, l)
	}
	slices.SortFunc(letters, func(a, b deadLetter) int {
		return cmp.Or(cmp.Compare(a.Source, b.Source), cmp.Compare(a.File, b.File), cmp.Compare(a.Offset, b.Offset), bytes.Compare(a.line, b.line))
	})
	for _, l := range letters {
		out = append(out, l.line...)
	}
	return out, nil
}

// difference returns the first line at which two texts differ, and a description of the difference. The description
// is empty if the texts differ only in line endings, which editors and Git may change.
func difference(gotText, wantText string) (line int, description string) {
	got, want := linesOf(gotText), linesOf(wantText)
	for line < min(len(got), len(want)) && got[line] == want[line] {
		line++
	}
	if line == len(got) && line == len(want) {
		return 0, ""
	}
	description = "the line differs"
	if len(got) != len(want) {
		description = fmt.Sprintf("the run wrote %d lines, but the file has %d", len(got), len(want))
	}
	prefixLen := 0
	for line < min(len(got), len(want)) && prefixLen < min(len(got[line]), len(want[line])) && got[line][prefixLen] == want[line][prefixLen] {
		prefixLen++
	}
	return line + 1, fmt.Sprintf("%s\n  want: %s\n  got:  %s", description, excerpt(want, line, prefixLen), excerpt(got, line, prefixLen))
}

func linesOf(text string) (lines []string) {
	for line := range strings.Lines(text) {
		lines = append(lines, strings.TrimSuffix(strings.TrimSuffix(line, "\n"), "\r"))
	}
	return lines
}

// excerpt returns the given line. A long line is trimmed to the text around the given byte offset.
func excerpt(lines []string, line, offset int) string {
	const contextBytes = 100
	if line >= len(lines) {
		return "(no line)"
	}
	text := lines[line]
	if len(text) > offset+contextBytes {
		text = text[:offset+contextBytes] + "…"
	}
	if offset > contextBytes {
		text = "…" + text[offset-contextBytes:]
	}
	return strings.ToValidUTF8(text, "")
}
