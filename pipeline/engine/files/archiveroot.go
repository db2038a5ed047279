package files

import (
	"path/filepath"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// ArchiveRoot says where the files in the archive of a multi-file sink belong.
type ArchiveRoot struct {
	Dir string // base directory for the names in the archive
	// fixedDirs is the start of the sink's path, up to the last slash before a column. Only this part of a name may lead
	// out of Dir, because the user wrote it.
	fixedDirs string
}

// RootOf returns the root of a multi-file sink on this machine. A relative path is resolved against dir.
func RootOf(sink *plan.Block, dir string, params map[string]string) (ArchiveRoot, error) {
	name, err := fileNameTemplate(sink, params)
	if err != nil {
		return ArchiveRoot{}, err
	}
	fixedDirs, _ := filepath.Split(name[0])
	if below, isAbsolute := strings.CutPrefix(fixedDirs, "/"); isAbsolute { // writeEntry drops the slash.
		return ArchiveRoot{"/", below}, nil
	}
	return ArchiveRoot{dir, fixedDirs}, nil
}

// Common returns the directory that contains all files of the sink.
func (r ArchiveRoot) Common() string { return filepath.Join(r.Dir, r.fixedDirs) }

// allows reports whether a file of the archive may be written.
func (r ArchiveRoot) allows(name string) bool {
	return filepath.IsLocal(name) || filepath.IsLocal(strings.TrimPrefix(name, r.fixedDirs))
}
