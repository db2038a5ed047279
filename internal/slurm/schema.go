package slurm

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/plain"
)

// Schema is a version of Slurm's JSON, by its last number: 40 is v0.0.40.
type Schema int

// LegacySchema is that of Slurm 22.05. The later versions have a different structure.
const LegacySchema Schema = 38

func (v Schema) String() string { return fmt.Sprintf("v0.0.%d", int(v)) }

// Schemas returns the supported versions, each with the Slurm release that introduced it.
func Schemas() map[Schema]string {
	return map[Schema]string{LegacySchema: cmdline.Version(plain.Release2205), 40: "23.11.0", 41: "24.05.0", 42: "24.11.0", 43: "25.05.0", 44: "25.11.0"}
}

// Encoder describes jobs, nodes and partitions in one version of the schema, for the commands and for the REST API. It
// derives its objects from those of json.go.
type Encoder struct {
	p      *process
	schema Schema
}

// chooseSchema returns the version that --json names, or else that of the release.
func (p *process) chooseSchema(o *options) (Schema, error) {
	text := strings.TrimPrefix(o.Text("json"), "data_parser/")
	if text == "" {
		return p.release().schema, nil
	}
	var names []string
	for _, v := range slices.Sorted(maps.Keys(Schemas())) {
		if names = append(names, v.String()); text == v.String() {
			return v, nil
		}
	}
	if text == "latest" {
		return release2411().schema, nil
	}
	return 0, cmdline.Unsupported(fmt.Sprintf("--json=%.40s", text)).WithHint("use one of: %s", strings.Join(names, ", "))
}

// usesCurrentSchema reports whether the output is JSON of a later schema than LegacySchema.
func (p *process) usesCurrentSchema(o *options) bool {
	schema, err := p.chooseSchema(o)
	return o.Has("json") && err == nil && schema != LegacySchema
}

// printJSON prints rows with legacy or with current, whichever the schema needs. more adds members to the document of
// the current schemas.
func printJSON[T any](ctx context.Context, p *process, o *options, name string, rows []T, legacy func(T) object, current func(Encoder, T) object, more ...string) error {
	schema, err := p.chooseSchema(o)
	if err != nil {
		return err
	}
	document, convert := legacyDocument(), legacy
	if schema != LegacySchema {
		site, err := p.siteWith(ctx, &v1.ListPartitionsRequest{Brief: true})
		if err != nil {
			return err
		}
		p.Cluster = site.Cluster
		e := Encoder{p, schema}
		document, convert = e.document(site.Caller, more), func(row T) object { return current(e, row) }
	}
	list := slicesx.Map(rows, convert)
	document[name] = list
	out := json.NewEncoder(p.Stdout)
	out.SetIndent("", "  ")
	return out.Encode(document)
}

// The members of a document that say when its data was current.
const (
	lastUpdate   = "last_update"
	lastBackfill = "last_backfill"
)

func (e Encoder) document(caller *v1.User, times []string) object {
	user := cmp.Or(caller.GetName(), e.p.Getenv("USER"))
	meta := e.Meta(cmdline.Version(e.p.releaseName), user)
	meta["command"], member[object](meta, "plugin")["name"] = []string{e.p.Name}, "" // Only the REST API is a plugin.
	document := object{"meta": meta, "errors": []any{}, "warnings": []any{}}
	for _, name := range times {
		document[name] = Number(e.p.Now.Unix())
	}
	if document[lastBackfill] != nil { // Backfilling is no pass of its own.
		document[lastBackfill] = Number(0)
	}
	return document
}

// Meta returns the member "meta" of a document. version is Slurm's, such as 24.11.5.
func (e Encoder) Meta(version, user string) map[string]any {
	parts := strings.Split(version, ".")
	about := object{"release": version, "version": object{"major": parts[0], "minor": parts[1], "micro": parts[2]}}
	if e.schema == LegacySchema {
		return object{"Slurm": about, "plugin": object{"name": "Runink", "type": "openapi/" + e.schema.String()}}
	}
	about["cluster"] = e.p.Cluster
	return object{
		"slurm": about, "client": object{"user": user, "group": "", "source": ""},
		"plugin": object{"name": "Runink", "type": "", "data_parser": "data_parser/" + e.schema.String(), "accounting_storage": "accounting_storage/slurmdbd"},
	}
}

// Number returns a number in the form of the schemas after LegacySchema. nil means that the number is not set.
func Number(n any) map[string]any {
	if n == nil {
		return object{"set": false, "infinite": false, "number": 0}
	}
	return object{"set": true, "infinite": false, "number": n}
}

// limit is like Number, but nil means that there is no limit.
func limit(n any) object {
	o := Number(n)
	o["infinite"] = n == nil
	return o
}

func nilIfZero[T int32 | int64](n T) any {
	if n == 0 {
		return nil
	}
	return n
}

// wrapNumbers applies Number to the named members of o.
func wrapNumbers(o object, names string) {
	for name := range strings.FieldsSeq(names) {
		o[name] = Number(o[name])
	}
}

// member returns a member of o, or the zero value if there is no such member of type T.
func member[T any](o object, name string) T {
	value, _ := o[name].(T)
	return value
}

// fill gives the members at the listed paths, such as a.b, the value that Slurm has for a feature that is not in use.
// Clients expect every member to exist. A path that ends in @FIRST-LAST exists only in those versions.
func (e Encoder) fill(o object, value any, paths string) {
	for entry := range strings.FieldsSeq(paths) {
		path, versions, _ := strings.Cut(entry, "@")
		first, last, _ := strings.Cut(versions, "-")
		if this := decimal(int(e.schema)); this < first || last != "" && this > last {
			continue
		}
		parent, names := o, strings.Split(path, ".")
		for _, name := range names[:len(names)-1] {
			if parent[name] == nil {
				parent[name] = object{}
			}
			parent = member[object](parent, name)
		}
		parent[names[len(names)-1]] = value
	}
}
