package catalog

import (
	"net/url"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/plan"
)

// The URI of a database table has the name as the pipeline spells it, because compiling need not connect to the server.
// One table can therefore have several entries, which share their marks.

// tableName is the URI of a table without differences in case and quoting.
type tableName struct{ database, schema, table string }

// defaultSchema also appears in the URI of an unqualified table, which PostgreSQL may find in any schema of the search path.
const defaultSchema = "public"

var unquote = strings.NewReplacer(`"`, "", "`", "", " ", "")

func parseTableName(path string) tableName {
	parts := strings.Split(unquote.Replace(strings.ToLower(path)), ".")
	n := len(parts)
	if n < 3 {
		return tableName{database: parts[0], table: strings.Join(parts[1:], "")}
	}
	return tableName{parts[0], parts[n-2], parts[n-1]}
}

func (a tableName) mayResolveTo(b tableName) bool {
	return a.database == b.database && a.table == b.table && (a.schema == defaultSchema || b.schema == defaultSchema)
}

// withOtherSpellings adds the URIs that may name the same tables as uris, which all belong to the source's server.
func withOtherSpellings(r barn.Reader, herd string, source *plan.Block, uris []string, pending []datasetUse) ([]string, error) {
	if source.Connector == nil || len(uris) == 0 || !dataset.IsSQLDatabase(uris[0]) {
		return uris, nil
	}
	scheme, rest, _ := strings.Cut(uris[0], "://")
	host, _, _ := strings.Cut(rest, "/")
	server := scheme + "://" + host + "/"
	known, err := tablesOn(r, herd, server, pending)
	if err != nil {
		return nil, err
	}
	all := slices.Clone(uris)
	for _, uri := range uris {
		// A masked copy often has the name of its original in another schema. Its hashes must not be hashed again.
		last, _, err := earlierRows(r, herd, uri, pending)
		if err != nil {
			return nil, err
		}
		name := parseTableName(strings.TrimPrefix(uri, server))
		for path, other := range known {
			if (name == other || !last.Masked && name.mayResolveTo(other)) && !slices.Contains(all, server+path) {
				all = append(all, server+path)
			}
		}
	}
	slices.Sort(all[len(uris):]) // The first mark of a column chooses its mask.
	return all, nil
}

// tablesOn returns the known tables of a server, by the rest of their URIs. It reads only keys.
func tablesOn(r barn.Reader, herd, server string, pending []datasetUse) (_ map[string]tableName, err error) {
	tables := map[string]tableName{}
	prefix := string(entries) + governance.DatasetKey(governance.DatasetID(herd, server))
	r.Range(prefix, func(key string, _ barn.Value) bool {
		var path string
		path, err = url.QueryUnescape(key[len(prefix):])
		tables[path] = parseTableName(path)
		return err == nil
	})
	for i := range pending {
		if path, ok := strings.CutPrefix(pending[i].URI, server); ok && pending[i].Herd == herd {
			tables[path] = parseTableName(path)
		}
	}
	return tables, err
}
