// Package nexmark has the events and queries of the Nexmark benchmark: persons who open auctions and bid in them.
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

// The sources, each of which is a folder below "data".
const (
	Persons  = "persons"
	Auctions = "auctions"
	Bids     = "bids"
)

//go:embed queries
var files embed.FS

// Query is one query, as a pipeline and as SQL of Flink. Both write JSON lines.
type Query struct {
	Name    string
	Sources []string
	SQL     string
	blocks  string
}

// Queries returns those that need neither retractions nor processing time.
func Queries() (all []Query, err error) {
	names, err := fs.Glob(files, "queries/q*.dsl")
	for _, name := range names {
		q, failure := Read(strings.TrimSuffix(path.Base(name), ".dsl"))
		all, err = append(all, q), errors.Join(err, failure)
	}
	return all, err
}

// Read returns the query of a name.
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

// Pipeline returns the text of one that reads the folder "data" and writes to "out". If it does not follow its sources, it ends with them.
func (q Query) Pipeline(follow bool, checkpoints string) string {
	blocks := strings.ReplaceAll(q.blocks, "follow=true", fmt.Sprint("follow=", follow))
	return fmt.Sprintf("@checkpoint(every=%s)\nScenario: %s\n\n%s\n@dlq(\"file://out/rejected.jsonl\")\n", checkpoints, q.Name, blocks)
}

// HasRead reports whether a checkpoint has so many rows of each of the query's sources.
func (q Query) HasRead(c *checkpoint.Stream, rows map[string]int64) bool {
	return !slices.ContainsFunc(q.Sources, func(source string) bool { return c.Counts[source].Out < rows[source] })
}
