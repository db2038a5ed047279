package iceberg

import (
	"cmp"
	"context"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/lake"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/trust"
)

// Options of @source and @sink, in addition to those for S3.
const (
	optionCatalog   = "catalog"
	optionWarehouse = "warehouse"
	optionBucket    = "bucket"
	optionTokenURL  = "token_url"
	optionScope     = "scope"
	optionSigV4     = "sigv4"

	optionSnapshot      = "snapshot"
	optionRef           = "ref"
	optionAsOf          = "as_of"
	optionIgnoreDeletes = "ignore_deletes"

	optionMode          = "mode"
	optionTime          = "time"
	optionKey           = "key"
	optionOperation     = "operation"
	optionPartitionBy   = "partition_by"
	optionFormatVersion = "format_version"
	optionEvolve        = "evolve"
	optionResetMissing  = "reset_missing"
	optionAddedColumns  = "added_columns"
	optionCompact       = "compact"
	optionRetain        = "retain"
)

const (
	modeAppend  = "append"
	modeReplace = "replace"
	modeUpsert  = "upsert"
	// modeOverwrite replaces the rows in connector.Endpoint.Range.
	modeOverwrite = "overwrite"
)

type options struct {
	catalogURL string

	snapshot       *int64
	ref            string
	asOf           *time.Time
	ignoresDeletes bool

	mode, operation   string
	timeRange         *connector.TimeRange
	key               []string
	partitionBy       []partitionTerm
	formatVersion     int
	evolves, compacts bool
	resetsMissing     bool
	addedColumns      string
	retain            string
	columns           []connector.Column
}

func parseOptions(e connector.Endpoint) (o options, err error) {
	o.catalogURL = e.Options[optionCatalog]
	ofCatalog := []string{optionWarehouse, optionBucket, optionTokenURL, optionScope, optionSigV4}
	known := []string{optionCatalog, optionSnapshot, optionRef, optionAsOf, optionIgnoreDeletes, optionOperation}
	if e.Sink { // every and size arrive only from a batch pipeline, where they have no effect
		known = []string{optionCatalog, optionMode, optionTime, optionKey, optionOperation, optionPartitionBy, optionFormatVersion, optionEvolve, optionResetMissing, optionAddedColumns, optionCompact, optionRetain, "every", "size"}
	}
	known = append(known, ofCatalog...)
	choices := map[string][]string{
		optionMode: {modeAppend, modeReplace, modeOverwrite, modeUpsert}, optionFormatVersion: {"2", "3"}, optionResetMissing: {"true", "false"},
		optionIgnoreDeletes: {"true", "false"}, optionEvolve: {"true", "false"}, optionCompact: {"true", "false"},
	}
	for name, value := range mapsx.Sorted(e.Options) {
		switch {
		case lake.IsOption(name):
		case !slices.Contains(known, name):
			return o, connector.InvalidField(name, "the supported options are "+strings.Join(known, ", ")+", "+lake.OptionNames, "iceberg:// has no option %s", name)
		case strings.Contains(value, "${"):
			return o, connector.InvalidField(name, "write the value itself; only the URI can have parameters", "%s= cannot contain a parameter", name)
		case slices.Contains(ofCatalog, name) && o.catalogURL == "":
			return o, connector.InvalidField(name, "add catalog=, or remove this option", "%s= applies only to a table in a catalog", name)
		case choices[name] != nil && !slices.Contains(choices[name], value):
			return o, connector.InvalidField(name, "use "+strings.Join(choices[name], " or "), "invalid %s %q", name, value)
		}
	}
	if e.Sink {
		err = o.parseSink(e)
	} else {
		err = o.parseSource(e)
	}
	return o, err
}

func (o *options) parseSource(e connector.Endpoint) error {
	o.ref, o.ignoresDeletes = e.Options[optionRef], e.Options[optionIgnoreDeletes] == "true"
	o.operation = e.Options[optionOperation]
	if text, ok := e.Options[optionSnapshot]; ok {
		id, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return connector.InvalidField(optionSnapshot, "use a number, or ref= for a branch or tag", "%q is not a snapshot ID", text)
		}
		o.snapshot = &id
	}
	if text, ok := e.Options[optionAsOf]; ok {
		at, err := time.Parse(time.RFC3339, text)
		if err != nil {
			return connector.InvalidField(optionAsOf, `use a form such as "2026-03-01T12:00:00Z"`, "%q is not a time with a zone", text)
		}
		o.asOf = &at
	}
	switch fixed := o.snapshot != nil || o.asOf != nil; {
	case fixed && o.ref != "" || o.snapshot != nil && o.asOf != nil:
		return connector.Invalid("use only one of them", "%s=, %s= and %s= exclude each other", optionSnapshot, optionAsOf, optionRef)
	case o.operation != "" && !e.Follow:
		return connector.InvalidField(optionOperation, "set follow=true, or remove operation=", "only a stream can read a table's changes")
	case o.operation != "" && o.ignoresDeletes:
		return connector.Invalid("use only one of them", "%s= and %s= exclude each other", optionOperation, optionIgnoreDeletes)
	case (e.Follow || e.Resume) && (fixed || o.catalogURL == "" && stemOf(e.URI) != ""):
		return connector.Invalid("read the current table, or remove follow= and resume=", "a fixed version of a table never has new rows")
	}
	return nil
}

func (o *options) parseSink(e connector.Endpoint) (err error) {
	o.mode, o.operation, o.retain = cmp.Or(e.Options[optionMode], modeAppend), e.Options[optionOperation], e.Options[optionRetain]
	o.evolves, o.compacts = e.Options[optionEvolve] == "true", e.Options[optionCompact] != "false"
	o.resetsMissing = e.Options[optionResetMissing] == "true"
	o.addedColumns = e.Options[optionAddedColumns]
	o.columns, o.timeRange = e.Columns, e.Range
	o.formatVersion = map[string]int{"2": 2, "3": 3}[e.Options[optionFormatVersion]]
	if e.Options[optionKey] != "" {
		o.key = strings.Split(e.Options[optionKey], ",")
	}
	if o.partitionBy, err = parsePartitionBy(e.Options[optionPartitionBy]); err != nil {
		return err
	}
	switch {
	case o.mode == modeUpsert && len(o.key) == 0:
		return connector.InvalidField(optionMode, "set key= to the columns that identify a row", "mode=upsert requires a key")
	case o.mode != modeUpsert && len(o.key) > 0:
		return connector.InvalidField(optionKey, "set mode=upsert, or remove key=", "key= requires mode=upsert")
	case o.mode != modeUpsert && o.operation != "":
		return connector.InvalidField(optionOperation, "set mode=upsert and key=, or remove operation=", "operation= requires mode=upsert")
	case o.operation != "" && slices.Contains(o.key, o.operation):
		return connector.InvalidField(optionOperation, "remove it from key=", "column %s holds the operation and is not written to the table", o.operation)
	case o.addedColumns != "" && (o.addedColumns == o.operation || slices.Contains(o.key, o.addedColumns)):
		return connector.InvalidField(optionAddedColumns, "choose another name", "column %s already holds the operation or a key", o.addedColumns)
	case o.mode == modeReplace && e.Follow:
		return connector.InvalidField(optionMode, "use mode=append, or mode=upsert with key=", "mode=replace needs the complete set of rows, but this sink's input is unbounded")
	case o.retain != "" && o.retain != forever:
		_, err = parseRetention(o.retain)
	}
	return err
}

func (o *options) checkColumns(e connector.Endpoint) error {
	return cmp.Or(e.CheckColumns(optionKey, o.key...), e.CheckColumns(optionOperation, o.operation), e.CheckColumns(optionAddedColumns, o.addedColumns))
}

func parseRetention(text string) (time.Duration, error) {
	age, err := rule.Duration(text)
	if err != nil || age <= 0 {
		return 0, connector.InvalidField(optionRetain, "use a duration such as 7d, or forever", "invalid retention period %q", text)
	}
	return age, nil
}

// Plan implements connector.Connector.
func (s *tables) Plan(e connector.Endpoint) (facts connector.Facts, err error) {
	o, err := parseOptions(e)
	if err == nil {
		err = o.checkColumns(e)
	}
	if err != nil {
		return facts, err
	}
	if o.catalogURL == "" {
		facts, err = lake.Plan(context.Background(), e)
	} else {
		facts, err = planCatalog(context.Background(), e)
	}
	facts.Once, facts.Gathers, facts.Truncates, facts.TimeRanges = e.Sink, e.Sink, e.Sink, e.Sink
	if !e.Sink && o.operation != "" {
		facts.Format, facts.Operation, facts.Keyed = "jsonl", o.operation, true
	}
	if e.Sink && o.addedColumns == "" { // Added columns differ between chunks.
		facts.Staging = &connector.Staging{MaxChunks: 1, PrefersPublish: o.mode == modeUpsert, IgnoresOrder: o.mode != modeUpsert}
	}
	return facts, err
}

func isOnlyForStore(option string) bool {
	return lake.IsOption(option) && option != trust.OptionAllowHTTP
}

func planCatalog(ctx context.Context, e connector.Endpoint) (connector.Facts, error) {
	facts := connector.Facts{Format: "parquet", Options: maps.Clone(e.Options), Name: strings.TrimPrefix(e.URI, "iceberg://")}
	if _, err := parseIdentifier(e.URI); err != nil {
		return facts, err
	}
	for _, name := range []string{optionCatalog, optionTokenURL} {
		switch u, err := url.Parse(e.Options[name]); {
		case e.Options[name] == "":
		case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
			return facts, connector.InvalidField(name, "use the form https://HOST:PORT/PATH; only REST catalogs are supported", "%s= is not a valid server URL", name)
		case u.User != nil:
			return facts, connector.InvalidField(name, loginHint, "%s= contains credentials", name)
		default:
			facts.Hosts = append(facts.Hosts, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme])))
		}
	}
	facts.Namespace = "iceberg://" + facts.Hosts[0]
	warehouse, inS3 := strings.CutPrefix(e.Options[optionWarehouse], "s3://")
	if warehouse != "" {
		facts.Name = strings.TrimRight(warehouse, "/") + "." + facts.Name
	}
	// The reachable addresses are fixed before the catalog tells where the table's files are.
	bucket := e.Options[optionBucket]
	if bucket == "" && inS3 {
		bucket, _, _ = strings.Cut(warehouse, "/")
	}
	var err error
	if bucket != "" {
		err = lake.PlanS3(ctx, &facts, bucket)
	} else if slices.ContainsFunc(slices.Collect(maps.Keys(e.Options)), isOnlyForStore) {
		err = connector.Invalid("add bucket=", "the bucket that holds the table's files is unknown")
	}
	slices.Sort(facts.Hosts)
	facts.Hosts = slices.Compact(facts.Hosts)
	return facts, err
}
