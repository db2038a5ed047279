// Package nexmark provides the events and queries of the Nexmark benchmark, which models people who open auctions
// and bid in them.
package nexmark

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/runink/runink/internal/checkpoint"
)

// The event sources. Each is a subdirectory of "data".
const (
	Persons  = "persons"
	Auctions = "auctions"
	Bids     = "bids"
)

//go:embed queries
var files embed.FS

// Query is one Nexmark query, both as a pipeline and as Flink SQL. Both versions write JSON lines.
type Query struct {
	Name    string
	Sources []string
	SQL     string
	blocks  string
}

// Queries returns the Nexmark queries except q6, q12 and q13.
func Queries() (all []Query, err error) {
	names, err := fs.Glob(files, "queries/q*.dsl")
	for _, name := range names {
		q, readErr := Read(strings.TrimSuffix(path.Base(name), ".dsl"))
		all, err = append(all, q), errors.Join(err, readErr)
	}
	return all, err
}

// Read returns the query with the given name.
func Read(name string) (Query, error) {
	blocks, err1 := files.ReadFile("queries/" + name + ".dsl")
	sql, err2 := files.ReadFile("queries/" + name + ".sql")
	q := Query{Name: name, SQL: string(sql), blocks: string(blocks)}
	for _, source := range []string{Persons, Auctions, Bids} {
		if strings.Contains(q.blocks, "file://data/"+source+"/") {
			q.Sources = append(q.Sources, source)
		}
	}
	return q, errors.Join(err1, err2)
}

// Pipeline returns the source of a pipeline that reads the directory "data" and writes to "out". If follow is false,
// the pipeline finishes at the end of its input. checkpoints is the checkpoint interval.
func (q Query) Pipeline(follow bool, checkpoints string) string {
	blocks := strings.ReplaceAll(q.blocks, "follow=true", fmt.Sprint("follow=", follow))
	return fmt.Sprintf("@checkpoint(every=%s)\nScenario: %s\n\n%s\n@dlq(\"file://out/rejected.jsonl\")\n", checkpoints, q.Name, blocks)
}

// HasRead reports whether checkpoint c covers at least the given number of rows from each of the query's sources.
func (q Query) HasRead(c *checkpoint.Stream, rows map[string]int64) bool {
	return !slices.ContainsFunc(q.Sources, func(source string) bool { return c.Counts[source].Out < rows[source] })
}
