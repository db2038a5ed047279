package paths

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/runink/runink/internal/data/rewrite"
	managed "github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/rewriter"
	"github.com/runink/runink/pipeline/tabledir"
)

// copyPlace is where Runink puts its own copy of a table.
type copyPlace struct {
	name  string
	store *store
	// keeps lists the types that the store lacks, but that a copy must not lose.
	keeps []string
	// only limits the types, unless it is empty.
	only []string
	// arguments returns those of @sink and @source.
	arguments func(*env) (sink, source string)
	// appends means that each half of the rows is written by a run of its own.
	appends bool
	// rewritten is the pattern of the files that then pass through the copier of `runink forget`, which drops no row.
	rewritten string
}

var orderedTexts = []string{"interval", "enum"}

func fileCopy(s *store) copyPlace {
	p := copyPlace{name: s.name, store: s, arguments: func(*env) (string, string) {
		uri := `"file://copy.` + s.name + `"`
		return uri, uri
	}}
	if !s.untyped {
		p.keeps = []string{"enum"}
	}
	return p
}

// partitionedCopy has the column only in the names of directories.
func partitionedCopy(s *store) copyPlace {
	p := fileCopy(s)
	p.name = "directories of " + s.name
	p.only = orderedTexts
	p.arguments = func(*env) (string, string) {
		const rest = `/part.%s", hive_partitioning=true`
		return fmt.Sprintf(`"file://copy/v={v}`+rest, s.name), fmt.Sprintf(`"file://copy/*`+rest, s.name)
	}
	return p
}

var icebergCopy = copyPlace{name: "iceberg", store: iceberg, keeps: orderedTexts, arguments: func(e *env) (string, string) {
	e.build("runink-connect-iceberg")
	uri := fmt.Sprintf(`"iceberg://%s"`, e.path("copy"))
	return uri, uri
}}

var managedTableCopy = copyPlace{name: "table", store: parquet, keeps: []string{"enum"}, appends: true, arguments: func(*env) (string, string) {
	return `"table://copy", mode=append`, `"table://copy"`
}}

func rewrittenCopy(p copyPlace, pattern string) copyPlace {
	p.name, p.rewritten = "rewritten "+p.name, pattern
	return p
}

func copyPlaces() []copyPlace {
	files := filter(stores, func(s *store) bool { return s.file && !s.readOnly })
	partitioned := filter(files, func(s *store) bool { return !s.untyped || s == csv })
	rewritten := each(filter(files, func(s *store) bool { return !s.untyped }), func(s *store) copyPlace { return rewrittenCopy(fileCopy(s), "copy."+s.name) })
	tables := []copyPlace{icebergCopy, managedTableCopy, rewrittenCopy(managedTableCopy, tabledir.In("").Files("copy"))}
	return slices.Concat(each(files, fileCopy), each(partitioned, partitionedCopy), rewritten, tables)
}

func copies() []*variation {
	return each(copyPlaces(), copiedTo)
}

func (p copyPlace) holds(c column) bool {
	if p.only != nil && !c.typ.is(p.only...) {
		return false
	}
	asText := map[string]string{}
	for _, name := range p.keeps {
		asText[name] = "VARCHAR"
	}
	return c.spelled || p.store.provides(column{typ: c.typ.replace(asText)})
}

func (p copyPlace) write(e *env, input []string, sink string) error {
	filters := [][]string{nil}
	if p.appends {
		filters = [][]string{{`@step("filter", where="id <= 2")`}, {`@step("filter", where="id > 2")`}}
	}
	for _, step := range filters {
		if err := e.runBlocks(slices.Concat(input, step, []string{"@sink(" + sink + ", name=copy)"})...); err != nil {
			return err
		}
	}
	if p.rewritten == "" {
		return nil
	}
	return e.rewrite(p.rewritten, e.plan.Find("copy"))
}

// rewrite replaces the files that a sink of the last run has written with copies.
func (e *env) rewrite(pattern string, sink *plan.Block) error {
	req := rewrite.NewRequest(e.plan, sink, sink.URI)
	if name := sink.ManagedTable(); name != "" {
		schema := managed.SchemaOf(e.plan, sink, nil)
		req = rewrite.Request{Sink: schema.Sink(name), Fields: schema.Fields}
	}
	paths, err := filepath.Glob(e.path(pattern))
	if err != nil || len(paths) == 0 {
		return errors.Join(err, fmt.Errorf("no file matches %s", pattern))
	}
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		var out bytes.Buffer
		if _, err := rewriter.Rewrite(req, io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))), &out); err != nil {
			return faultf(failed, "%w", err)
		}
		if err := os.WriteFile(path, out.Bytes(), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// route copies the input, and then queries the copy.
func (p copyPlace) route() *route {
	return &route{run: func(e *env, j job) error {
		blocks, err := j.writeInput(e, "t")
		if err != nil {
			return err
		}
		sink, source := p.arguments(e)
		if err := p.write(e, blocks, sink); err != nil {
			return err
		}
		blocks = j.sourceBlocks(p.store, "t", source)
		if j.column.typ.is("interval") { // Runink's own text needs no declaration.
			blocks = []string{sourceBlock("t", source)}
		}
		dsl, err := j.pipelineAfter(e, blocks)
		if err != nil {
			return err
		}
		return e.run(dsl, local.Options{})
	}}
}

// copiedTo queries Runink's own copy of the input.
func copiedTo(p copyPlace) *variation {
	v := &variation{name: "copied to " + p.name, limits: p.store, apply: func(_, b *job) bool {
		b.route = p.route()
		return p.holds(b.column)
	}}
	if !p.store.file {
		v.tier = p.store.tier
	}
	return v
}
