package catalog

import (
	"cmp"
	"net/url"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/plan"
)

// Marks implements runs.Catalog.
func (*Server) Marks(r barn.Reader, spec *model.Spec, p *plan.Plan) (plan.Marks, error) {
	return marksOf(r, spec, p, nil)
}

// SinkMarks implements runs.Catalog. It returns only the columns that users have tagged, because other runs may have written
// other rows under the same name.
func (*Server) SinkMarks(r barn.Reader, spec *model.Spec, p *plan.Plan) (plan.Marks, error) {
	marks := plan.Marks{}
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Kind != plan.KindSink {
			continue
		}
		port := dataset.PortOf(p, b, spec.Params)
		if port.URI == "" {
			continue
		}
		columns, err := personalColumns(r, spec.Herd, port.URI, port, nil, func(*entry) bool { return true })
		if err != nil {
			return nil, err
		}
		if len(columns) > 0 {
			marks[b.Name] = columns
		}
	}
	return marks, nil
}

// PersonalColumns returns the PII columns of a dataset.
func PersonalColumns(r barn.Reader, herd, uri string) ([]plan.Field, error) {
	return personalColumns(r, herd, uri, dataset.Port{Block: &plan.Block{}}, nil, func(*entry) bool { return false })
}

// marksOf returns the marks for the sources of a run. pending holds the uses that are not in the catalog yet.
func marksOf(r barn.Reader, spec *model.Spec, p *plan.Plan, pending []datasetUse) (plan.Marks, error) {
	marks := plan.Marks{}
	if err := addSourceMarks(marks, r, spec, p, pending, func(*plan.Block) bool { return true }); err != nil {
		return nil, err
	}
	isVisited := map[string]bool{spec.Herd: true}
	for _, name := range sortedKeys(p.Definitions) { // The marks of an external table are in the catalog of its herd.
		owner := &model.Spec{Herd: metastore.NameIn(spec.Herd, name).Herd, Params: spec.Params}
		if isVisited[owner.Herd] {
			continue
		}
		isVisited[owner.Herd] = true
		if err := addSourceMarks(marks, r, owner, p, pending, func(b *plan.Block) bool { return b.Connector != nil }); err != nil {
			return nil, err
		}
	}
	return marks, nil
}

// addSourceMarks adds the marks that the catalog of spec.Herd has for some sources.
func addSourceMarks(marks plan.Marks, r barn.Reader, spec *model.Spec, p *plan.Plan, pending []datasetUse, isWanted func(*plan.Block) bool) error {
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Kind != plan.KindSource || !isWanted(b) {
			continue
		}
		port := dataset.PortOf(p, b, spec.Params)
		uris, err := urisRead(r, spec, port)
		if err != nil {
			return err
		}
		if uris, err = withOtherSpellings(r, spec.Herd, b, uris, pending); err != nil {
			return err
		}
		// A pipeline can withdraw the marks that only its own contract has put on its source.
		isDeclared := b.Contract != b.Name // An inferred schema has the name of its block.
		isOwn := func(e *entry) bool {
			return !e.HasWriter && e.Reporter == governance.KindPipeline+" "+p.Name && e.Current.Contract == b.Contract && isDeclared
		}
		for _, uri := range uris {
			columns, err := personalColumns(r, spec.Herd, uri, port, pending, isOwn)
			if err != nil {
				return err
			}
			if port.Query() != "" && uri == port.URI { // All queries of a database share this entry, but not their aliases.
				columns = slices.DeleteFunc(columns, func(f plan.Field) bool { return f.PII == dataset.DerivedPII })
			} else {
				columns = append(columns, port.DerivedMarks(columns)...)
			}
			if len(columns) > 0 {
				marks[b.Name] = append(marks[b.Name], columns...)
			}
		}
		inherited, err := port.OriginMarks(func(uris []string) ([]plan.Field, error) {
			return originColumns(r, spec.Herd, b, uris, pending, isOwn)
		})
		if err != nil {
			return err
		}
		earlier, err := oldVersionMarks(r, spec, port)
		if err != nil {
			return err
		}
		if inherited = append(inherited, earlier...); len(inherited) > 0 {
			marks[b.Name] = append(marks[b.Name], inherited...)
		}
	}
	return nil
}

// originColumns returns the PII columns of the tables that a source reads through a view or a partition.
func originColumns(r barn.Reader, herd string, source *plan.Block, uris []string, pending []datasetUse, isOwn func(*entry) bool) (all []plan.Field, err error) {
	if uris, err = withOtherSpellings(r, herd, source, uris, pending); err != nil {
		return nil, err
	}
	for _, uri := range uris {
		columns, err := personalColumns(r, herd, uri, dataset.Port{Block: source}, pending, isOwn)
		if err != nil {
			return nil, err
		}
		all = addMarks(all, columns)
	}
	return all, nil
}

// urisRead returns the names of the data that a source reads. An uploaded file also has the names under which runs have
// written the same content.
func urisRead(r barn.Reader, spec *model.Spec, port dataset.Port) ([]string, error) {
	for _, in := range spec.Inputs {
		if in.Block == port.Block.Name {
			uris, err := governance.WrittenAs(r, spec.Herd, in.Digest)
			if uri := cmp.Or(in.URI, port.URI); uri != "" {
				uris = append(uris, uri)
			}
			return uris, err
		}
	}
	return port.ReadURIs(), nil
}

// personalColumns returns the PII columns of all datasets that overlap uri, also under the names that a source gives them.
func personalColumns(r barn.Reader, herd, uri string, source dataset.Port, pending []datasetUse, isOwn func(*entry) bool) (columns []plan.Field, err error) {
	add := func(fields, written []plan.Field) {
		marks := addMarks(nil, fields)
		columns = addMarks(addMarks(columns, marks), renamedMarks(source, marks, written))
	}
	for i := range pending {
		if u := &pending[i]; u.wroteMarks() && u.Herd == herd && dataset.Overlap(u.URI, uri) {
			add(u.Fields, u.Fields)
		}
	}
	for _, key := range candidateKeys(r, herd, uri) {
		name, err := url.QueryUnescape(key)
		if err != nil {
			return nil, err
		}
		if !dataset.Overlap(name, governance.DatasetID(herd, uri)) {
			continue
		}
		e, ok, err := entries.Get(r, key)
		if err != nil {
			return nil, err
		}
		if !ok {
			continue
		}
		var written []plan.Field
		if e.HasWriter {
			written = e.Current.Fields
		}
		if !isOwn(&e) {
			fields, err := e.reportedColumns(r)
			if err != nil {
				return nil, err
			}
			add(fields, written)
		}
		add(e.taggedColumns(), written)
	}
	inherited, err := inheritedColumns(r, herd, uri)
	add(inherited, nil)
	return columns, err
}

// inheritedColumns returns the columns of a managed table that derive from a column that is marked in the entry of
// another. They are not stored, so that they go with that mark. For HERD.SCHEMA.TABLE, it returns all marks of that herd's table.
func inheritedColumns(r barn.Reader, herd, uri string) ([]plan.Field, error) {
	name, isTable := strings.CutPrefix(uri, plan.TableScheme)
	if !isTable {
		return nil, nil
	}
	n := metastore.NameIn(herd, name)
	if n.Table != name {
		return PersonalColumns(r, n.Herd, plan.TableScheme+n.Table)
	}
	origins, err := metastore.OriginsOf(r, n)
	if err != nil {
		return nil, err
	}
	inherited, err := marksFrom(r, herd, origins)
	if err != nil || len(inherited) == 0 {
		return nil, err
	}
	t, _, err := metastore.Find(r, n)
	return slices.DeleteFunc(t.Schema.WithMarks(inherited).Marks(), func(f plan.Field) bool { return markOf(inherited, f.Name) == nil }), err
}

// marksFrom returns the marks that the columns of a table inherit from the entries of their origins.
func marksFrom(r barn.Reader, herd string, origins metastore.Origins) ([]plan.Field, error) {
	return origins.Marks(func(table string) ([]plan.Field, error) {
		from := metastore.NameIn(herd, table)
		e, exists, err := entries.Get(r, governance.DatasetKey(governance.DatasetID(from.Herd, plan.TableScheme+from.Table)))
		if err != nil || !exists {
			return nil, err
		}
		return e.marks(r)
	})
}

// wroteMarks is much cheaper than comparing URIs, which each run of a batch would do for all earlier ones.
func (r *Report) wroteMarks() bool {
	return r.Written && !r.Masked && slices.ContainsFunc(r.Fields, func(f plan.Field) bool { return f.PII != "" })
}

// addMarks appends the marked fields that marks lacks.
func addMarks(marks, fields []plan.Field) []plan.Field {
	for _, f := range fields {
		if f.PII != "" && plan.FieldIndex(marks, f.Name) < 0 {
			marks = append(marks, f)
		}
	}
	return marks
}

// markOf returns the marked field that a source would read as the given column, or nil.
func markOf(fields []plan.Field, column string) *plan.Field {
	for i := range fields {
		if f := &fields[i]; f.PII != "" && plan.NormalizeName(f.Name) == plan.NormalizeName(column) {
			return f
		}
	}
	return nil
}

// renamedMarks returns a dataset's marks under the column names of a source. written holds the dataset's columns in
// their stored order, if that is known.
func renamedMarks(source dataset.Port, marks, written []plan.Field) (renamed []plan.Field) {
	fields, options := source.Schema.Fields, source.Block.ReadOptions
	for _, mark := range marks {
		name, position := plan.NormalizeName(mark.Name), plan.FieldIndex(written, mark.Name)
		hasName := func(f plan.Field) bool { return plan.NormalizeName(f.Name) == name }
		byPosition := options != nil && options.NoHeader && !slices.ContainsFunc(fields, hasName)
		anywhere := position < 0 || len(written) != len(fields)
		for i, f := range fields {
			if hasName(f) || byPosition && (i == position || anywhere) {
				renamed = append(renamed, plan.Field{Name: f.Name, PII: mark.PII, Mask: mark.Mask})
			}
		}
	}
	return renamed
}

// candidateKeys returns the keys of the entries that may overlap uri, without scanning the catalog: uri itself, the
// directories above it, the patterns that start like it, and everything below it.
func candidateKeys(r barn.Reader, herd, uri string) (keys []string) {
	keyOf := func(uri string) string { return governance.DatasetKey(governance.DatasetID(herd, uri)) }
	addAll := func(prefix string) {
		for key := range barn.Scan(r, string(entries)+keyOf(prefix)) {
			keys = append(keys, strings.TrimPrefix(key, string(entries)))
		}
	}
	literal := dataset.LiteralPrefix(uri)
	for i := strings.Index(literal, "://") + len("://"); i < min(len(literal), dataset.MaxURI); i++ {
		for _, start := range dataset.PatternStarts {
			addAll(literal[:i] + string(start))
		}
		if literal[i] == '/' {
			keys = append(keys, keyOf(literal[:i]), keyOf(literal[:i+1]))
		}
	}
	if literal == uri {
		keys = append(keys, keyOf(uri))
		literal = strings.TrimSuffix(uri, "/") + "/"
	}
	addAll(literal)
	return keys
}

// marks returns the columns that a report or a user has marked.
func (e *entry) marks(r barn.Reader) ([]plan.Field, error) {
	reported, err := e.reportedColumns(r)
	return append(reported, e.taggedColumns()...), err
}

// reportedColumns returns the marked columns of all versions. Only the current version withdraws marks, because version
// numbers are reused and give no order. It withdraws only those of its own reporter.
func (e *entry) reportedColumns(r barn.Reader) (columns []plan.Field, err error) {
	all, err := versions.List(r, e.key()+"/")
	if err != nil {
		return nil, err
	}
	if !e.Masked {
		columns = addMarks(nil, e.Current.Fields)
	}
	for _, v := range slices.Backward(all) {
		columns = addMarks(columns, slices.DeleteFunc(addMarks(nil, v.Fields), func(f plan.Field) bool {
			return v.Origin == e.Reporter && (e.Masked || plan.FieldIndex(e.Current.Fields, f.Name) >= 0)
		}))
	}
	return columns, nil
}

func isPIITag(tag string) bool { return strings.EqualFold(tag, "pii") }

// taggedColumns returns the unmasked columns that a user has tagged pii. The tag of a contract is already a mark.
func (e *entry) taggedColumns() (columns []plan.Field) {
	for _, name := range sortedKeys(e.Metadata.Columns) {
		isTagged := slices.ContainsFunc(e.Metadata.Columns[name].Tags, isPIITag) && !slices.ContainsFunc(e.DeclaredMetadata.Columns[name].Tags, isPIITag)
		isMasked := e.Masked && slices.ContainsFunc(e.Current.Fields, func(f plan.Field) bool { return f.Name == name && f.PII != "" })
		if isTagged && !isMasked {
			columns = append(columns, plan.Field{Name: name, PII: "personal"})
		}
	}
	return columns
}
