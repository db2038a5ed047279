package connector

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// tableFormat describes a format that stores a table as a directory of files. The table's log records which data
// files are current. The remaining files contain deleted or replaced rows.
type tableFormat struct {
	name   string
	log    string // name of the log directory within the table directory
	entry  string // regexp for file names unique to this format's log; compiled on demand to keep startup fast
	scheme string // of the connector that reads such tables, if there is one
}

var tableFormats = []tableFormat{
	{"a Delta Lake", "_delta_log", `^(\d+\..+|_last_checkpoint)$`, "delta"},
	{"a Hudi", ".hoodie", `^(hoodie\.properties|\d+\..+)$`, ""},
	{"an Iceberg", "metadata", `^(v\d+|\d{5,}-.+)(\.gz)?\.metadata\.json(\.gz)?$`, "iceberg"},
}

func (f tableFormat) hint() string {
	if f.scheme == "" {
		return "export the table to Parquet files in another directory, using a tool that reads the table's log"
	}
	return fmt.Sprintf("read the table with %[1]s://DIRECTORY, or with %[1]s://s3://BUCKET/DIRECTORY", f.scheme)
}

// InTableLog reports whether file is a log file of a Delta Lake, Hudi or Iceberg table. RefuseTables recognizes a
// table by these files.
func InTableLog(file string) bool {
	return slices.ContainsFunc(tableFormats, func(f tableFormat) bool {
		return path.Base(path.Dir(file)) == f.log && regexp.MustCompile(f.entry).MatchString(path.Base(file))
	})
}

// RefuseTables returns an error if any of the files is inside a Delta Lake, Hudi or Iceberg table, at any depth. The
// files are those selected by a directory or a pattern. Files in a table's log directory are allowed.
//
// hasLog must report whether a directory directly contains a file for which InTableLog is true. It must return false
// if the directory does not exist or the user may not list it. Paths are slash-separated.
func RefuseTables(files []string, hasLog func(dir string) (bool, error)) error {
	checked := map[string]uint8{} // by directory: one bit for each format
	for _, file := range files {
		for end := 0; ; {
			dir, rest := file[:end], file[end:]
			element, _, isDir := strings.Cut(rest, "/")
			for i, f := range tableFormats {
				if checked[dir]&(1<<i) != 0 || isDir && element == f.log {
					continue
				}
				checked[dir] |= 1 << i
				log := dir + f.log
				if found, err := hasLog(log); err != nil {
					return fmt.Errorf("check for %s: %w", log, err)
				} else if found {
					return Invalid(f.hint(), "%s is the log of %s table, whose data files also contain deleted and replaced rows", log, f.name)
				}
			}
			if !isDir {
				break
			}
			end += len(element) + 1
		}
	}
	return nil
}

// NamesOf returns the names of the splits.
func NamesOf(splits []Split) []string {
	names := make([]string, len(splits))
	for i, s := range splits {
		names[i] = s.Name
	}
	return names
}
