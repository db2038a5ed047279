package iceberg

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/lake"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func TestMain(m *testing.M) { connectortest.Main(m, &tables{}) }

// fixture is a table, and one connector process that writes to it.
type fixture struct {
	*testing.T
	connector *tables
	sink      connector.Endpoint
	client    *client
}

func newTable(t *testing.T, options ...string) *fixture {
	f := &fixture{T: t, sink: connector.Endpoint{URI: "iceberg://" + filepath.Join(t.TempDir(), "t")}}
	return f.writer(options...)
}

// endpoint returns a source for the table. Options have the form KEY=VALUE.
func (f *fixture) endpoint(options ...string) connector.Endpoint {
	e := connector.Endpoint{URI: f.sink.URI, Auth: f.sink.Auth, Options: map[string]string{}}
	maps.Copy(e.Options, f.sink.Options)
	maps.DeleteFunc(e.Options, func(key, _ string) bool { return key != optionCatalog && key != optionBucket && !lake.IsOption(key) })
	for _, option := range options {
		key, value, _ := strings.Cut(option, "=")
		e.Options[key] = value
	}
	return e
}

// writer returns another writer of the same table.
func (f *fixture) writer(options ...string) *fixture {
	f.Helper()
	w := &fixture{T: f.T, connector: &tables{}, sink: f.endpoint(options...)}
	w.sink.Sink = true
	w.client = must(w.connector.open(w.sink))
	w.client.backoff = retry.Jittered(time.Millisecond, 100*time.Millisecond)
	return w
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (f *fixture) check(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) refused(err error, want string) {
	f.Helper()
	if !isPermanent(err) || !strings.Contains(err.Error(), want) {
		f.Errorf("got the error %v, want a permanent one with %q", err, want)
	}
}

func (f *fixture) load() *table { return must(f.client.load(f.Context())) }

// encode builds a Parquet file from text such as "id:long name:string; 1 a; 2 -", where - is null. ids replaces the
// field IDs 1, 2 and so on.
func encode(text string, ids ...int) *fileWriter {
	lines := strings.Split(text, ";")
	var fields []field
	for i, column := range strings.Fields(lines[0]) {
		name, typ, _ := strings.Cut(column, ":")
		fields = append(fields, field{ID: i + 1, Name: name, Type: must(parseType(typ))})
		if ids != nil {
			fields[i].ID = ids[i]
		}
	}
	w := newFileWriter(fields, &defaultParquet)
	for _, line := range lines[1:] {
		var row parquet.Row
		for i, cell := range strings.Fields(line) {
			v := parquet.Value{}.Level(0, 0, i)
			if cell != "-" {
				v = must(fields[i].Type.fromText(cell)).Level(0, 1, i)
			}
			row = append(row, v)
		}
		must(0, w.write(row))
	}
	return must(w, w.close())
}

// publication has one checkpoint for each text.
func (f *fixture) publication(texts ...string) connector.Publication {
	var content bytes.Buffer
	for _, text := range texts {
		content.Write(encode(text).content.Bytes())
	}
	return connector.Publication{ID: rand.Text(), Parts: []connector.Part{connectortest.Part(f, content.String(), 0)}}
}

func (f *fixture) numbered(n int, texts ...string) connector.Publication {
	p := f.publication(texts...)
	p.ID, p.Series, p.Number, p.Follows = fmt.Sprint("s/out/", n), "s/out", uint64(n), n > 1
	return p
}

func (f *fixture) publish(p connector.Publication) error {
	return f.connector.Publish(f.Context(), f.sink, p)
}

func (f *fixture) write(texts ...string) {
	f.Helper()
	f.check(f.publish(f.publication(texts...)))
}

// rowsOf reads splits in a new connector, and returns their sorted rows.
func (f *fixture) rowsOf(splits []connector.Split) string {
	t, reader := f.load(), &tables{}
	p := projection{
		fields: t.fields(), matches: func(f *field, c *parquet.Column) bool { return f.ID == c.ID() },
		missing: func(*field) (parquet.Value, error) { return parquet.Value{}, nil },
	}
	var rows []string
	for _, s := range splits {
		var content bytes.Buffer
		var deleted connector.Positions
		f.check(reader.Read(f.Context(), f.endpoint(), s, &content))
		if s.File.Deletes != "" {
			deleted = must(reader.Deleted(f.Context(), f.endpoint(), s))
		}
		f.check(p.scan(sectionOf(content.Bytes()), 0, allExcept(deleted), func(_ int64, row parquet.Row) error {
			cells := slices.Repeat([]string{"-"}, len(row))
			for i, v := range row {
				if !v.IsNull() {
					cells[i] = *p.fields[i].Type.toText(v)
				}
			}
			rows = append(rows, strings.Join(cells, " "))
			return nil
		}))
	}
	slices.Sort(rows)
	return strings.Join(rows, "; ")
}

func (f *fixture) splits(options ...string) ([]connector.Split, error) {
	return new(tables).Splits(f.Context(), f.endpoint(options...))
}

func (f *fixture) want(rows string, options ...string) {
	f.Helper()
	if diff := cmp.Diff(rows, f.rowsOf(must(f.splits(options...)))); diff != "" {
		f.Fatalf("rows (-want +got):\n%s", diff)
	}
}

// edit commits a change of the metadata, as another tool would.
func (f *fixture) edit(change func(t *table, m object)) {
	t := f.load()
	var m object
	decoder := json.NewDecoder(bytes.NewReader(t.text))
	decoder.UseNumber()
	f.check(decoder.Decode(&m))
	change(t, m)
	f.check(must(newDirectory(f.sink, f.client.store)).createVersion(f.Context(), versionOf(t.file)+1, must(json.Marshal(m))))
}

func (f *fixture) expireHistory() {
	f.check(f.client.change(f.Context(), func(t *table) (*update, error) {
		u := &update{}
		for _, s := range t.Snapshots {
			if s.ID != t.current().ID {
				u.expired = append(u.expired, s.ID)
			}
		}
		return u, nil
	}))
}

func (f *fixture) rollBack() {
	f.edit(func(t *table, m object) {
		m["current-snapshot-id"], m["refs"] = t.current().Parent, object{mainBranch: reference{Snapshot: *t.current().Parent, Type: "branch"}}
	})
}

type interceptedCatalog struct {
	catalog
	intercept func(commit func() error) error
}

func (c *interceptedCatalog) commit(ctx context.Context, base *table, u *update) error {
	commit, intercept := func() error { return c.catalog.commit(ctx, base, u) }, c.intercept
	c.intercept = nil
	if intercept == nil {
		return commit()
	}
	return intercept(commit)
}

// atNextCommit lets a function take the place of the writer's next commit.
func (f *fixture) atNextCommit(intercept func(commit func() error) error) {
	f.client.catalog = &interceptedCatalog{f.client.catalog, intercept}
}

func (f *fixture) beforeNextCommit(run func()) {
	f.atNextCommit(func(commit func() error) error {
		run()
		return commit()
	})
}
