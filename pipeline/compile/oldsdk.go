package compile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/mod/modfile"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/gomod"
	"github.com/runink/runink/pipeline/lang"
)

// ForEditors warns of a line in go.mod that replaces the sdk by a folder which is no module. Runink builds with its own
// sdk and ignores the line, but the go command and editors fail on it.
func (r *Result) ForEditors() {
	dir, text := findModule(r.Dir)
	file, err := filepath.Rel(r.Dir, filepath.Join(dir, "go.mod"))
	if dir == "" || err != nil {
		return
	}
	parsed, err := modfile.Parse(file, text, nil)
	if err != nil { // Compile reports it where the module is used.
		return
	}
	for _, replace := range parsed.Replace {
		if replace.Old.Path != gomod.SDK || replace.New.Version != "" {
			continue
		}
		folder := replace.New.Path
		if !filepath.IsAbs(folder) {
			folder = filepath.Join(dir, folder)
		}
		if _, err := os.Stat(filepath.Join(folder, "go.mod")); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		old, start, end := replace.Old.String(), replace.Syntax.Start, replace.Syntax.End
		r.Diags.AddSource(file, text)
		r.Diags.Add(lang.CodeGoModule, plan.Pos{File: file, Line: start.Line, Col: start.LineRune}, end.Byte-start.Byte,
			"the sdk is a package of the module %s, so the go command and editors fail on this line", gomod.Engine).Warn().
			Note("Runink builds and runs the pipeline with or without the line").
			WithHint("in the folder of go.mod, run: go mod edit -droprequire %s -dropreplace %s -require %s@v0.0.0 -replace '%s=%s' && go mod tidy",
				gomod.SDK, old, gomod.Engine, gomod.Engine, checkoutOf(replace.New.Path))
	}
}

// checkoutOf returns the folder above that of the sdk, written as go.mod needs it.
func checkoutOf(sdk string) string {
	dir := filepath.Dir(filepath.Clean(sdk))
	if !modfile.IsDirectoryPath(dir) {
		return "./" + dir
	}
	return dir
}
