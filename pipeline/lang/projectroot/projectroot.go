// Package projectroot finds the project that a directory belongs to. It is apart from the parser of the project's file,
// because the engine needs the directory but must not link a YAML library.
package projectroot

import (
	"os"
	"path/filepath"
)

// FileName is the file that makes its directory a project.
const FileName = "runink.yaml"

// Find returns the absolute path of the nearest directory, from dir upwards, that has FileName. It returns "" if there is none.
func Find(dir string) string {
	dir, err := filepath.Abs(dir)
	for err == nil {
		if IsRoot(dir) {
			return dir
		}
		if dir == filepath.Dir(dir) {
			break
		}
		dir = filepath.Dir(dir)
	}
	return ""
}

// IsRoot reports whether dir itself has FileName.
func IsRoot(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, FileName))
	return err == nil
}
