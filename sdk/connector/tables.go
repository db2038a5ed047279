package connector

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// tableFormat is a way to keep a table in a folder. Its log says which data files belong to the table: the others have rows
// that were deleted or replaced.
type tableFormat struct {
	name  string
	log   string // the folder of the log, in that of the table
	entry string // matches the name of a file that only such a log has; it is compiled when needed, so that no program starts slower
}

var tableFormats = []tableFormat{
	{"a Delta Lake", "_delta_log", `^(\d+\..+|_last_checkpoint)$`},
	{"a Hudi", ".hoodie", `^(hoodie\.properties|\d+\..+)$`},
	{"an Iceberg", "metadata", `^(v\d+|\d{5,}-.+)(\.gz)?\.metadata\.json(\.gz)?$`},
}

// InTableLog reports whether a file is one by which RefuseTables knows a table.
func InTableLog(file string) bool {
	return slices.ContainsFunc(tableFormats, func(f tableFormat) bool {
		return path.Base(path.Dir(file)) == f.log && regexp.MustCompile(f.entry).MatchString(path.Base(file))
	})
}

// RefuseTables returns an error if a file that a folder or a pattern has brought lies in a table of Delta Lake, Hudi or
// Iceberg, at any depth. The files of a table's log can be read.
//
// hasLog reports whether a folder has a file of its own for which InTableLog is true. A folder that does not exist, or that
// the user may not list, has none. Paths have slashes.
func RefuseTables(files []string, hasLog func(folder string) (bool, error)) error {
	asked := map[string]bool{}
	for _, file := range files {
		for end := 0; ; {
			folder, below := file[:end], file[end:]
			for _, f := range tableFormats {
				log := folder + f.log
				if asked[log] || strings.HasPrefix(below, f.log+"/") {
					continue
				}
				asked[log] = true
				if has, err := hasLog(log); err != nil {
					return fmt.Errorf("look for %s: %w", log, err)
				} else if has {
					return Invalid("export the table to Parquet files in another folder, with a program that reads its log",
						"%s is the log of %s table, whose data files also hold deleted and replaced rows", log, f.name)
				}
			}
			next := strings.IndexByte(below, '/')
			if next < 0 {
				break
			}
			end += next + 1
		}
	}
	return nil
}

// NamesOf returns the names of splits.
func NamesOf(splits []Split) []string {
	names := make([]string, len(splits))
	for i, s := range splits {
		names[i] = s.Name
	}
	return names
}
