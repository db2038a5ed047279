package external

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"sync"

	"github.com/runink/runink/pipeline/lang"
)

// addScript adds a Python step's file, and the modules beside it, which it can import.
func (p *parser) addScript(at lang.Value) {
	if p.addFiles(at, p.step.Script) {
		p.addFiles(at, path.Join(path.Dir(p.step.Script), "[^.]*.py"))
	}
}

// addFiles adds the files and directories that match a pattern, and reports whether it succeeded.
func (p *parser) addFiles(at lang.Value, pattern string) bool {
	root := p.Files
	names, err := fs.Glob(root, path.Clean(pattern))
	switch {
	case !fs.ValidPath(path.Clean(pattern)):
		err = errors.New("it is outside the pipeline's directory")
	case err == nil && len(names) == 0:
		err = fs.ErrNotExist
	}
	for _, name := range names {
		err = errors.Join(err, p.add(root, name))
	}
	if err != nil {
		p.badValue(at, "cannot read %s: %v", pattern, err).WithHint("give a path below the directory of the .dsl file; it may be a symbolic link")
	}
	return err == nil
}

// add follows symbolic links, because model caches consist of them.
func (p *parser) add(root fs.FS, name string) error {
	switch info, err := fs.Stat(root, name); {
	case err != nil || p.digests[name] != nil:
		return err
	case info.IsDir():
		return p.addDir(root, name)
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file", name)
	}
	f, err := root.Open(name)
	if err != nil {
		return err
	}
	digest := sha256.New()
	_, err = io.Copy(digest, f)
	p.digests[name], p.step.Files = digest.Sum(nil), append(p.step.Files, name)
	return errors.Join(err, f.Close())
}

func (p *parser) addDir(root fs.FS, dir string) error {
	entries, err := fs.ReadDir(root, dir)
	for _, e := range entries {
		if err == nil && !isOmitted(dir, e.Name()) {
			err = p.add(root, path.Join(dir, e.Name()))
		}
	}
	return err
}

// toolFiles matches the files of version control, editors and caches, and those that usually hold credentials.
var toolFiles = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^(__pycache__|\.(git.*|hg|svn|dvc|#.*|.*\.sw.|DS_Store|idea|vscode|ipynb_checkpoints|.*cache|venv|tox|` +
		`env.*|ssh|aws|azure|config|docker|kube|gnupg|pgpass|.*rc|.*(secret|token|credential).*))$`)
})

// isOmitted reports whether an entry of a directory stays out of the bundle. Models and packages need hidden files such
// as .zattrs and .libs, but those in the pipeline's own directory belong to the project.
func isOmitted(dir, name string) bool {
	return dir == "." && strings.HasPrefix(name, ".") || toolFiles().MatchString(name)
}
