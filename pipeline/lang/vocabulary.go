package lang

import (
	"cmp"
	"slices"
	"sort"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// AnnotationContext is the context in which an annotation appears.
type AnnotationContext uint8

// Annotation contexts.
const (
	InBlock AnnotationContext = iota
	InSection
)

// Key describes an argument of an annotation. Doc becomes a line of docs/reference/language.md.
type Key struct{ Name, Doc string }

// annotationSpec describes one annotation of the language. An unimplemented annotation, or a key in plannedKeys, is
// reported as CodeNotImplemented, so that the user does not mistake the error for a typo.
type annotationSpec struct {
	doc              string
	isHead           bool     // is the head of a block
	allowedInBlock   bool     // allowed in a block
	allowedInSection bool     // allowed above Feature: or Scenario:
	implemented      bool     // implemented in this version
	positional       []Key    // positional values
	alternative      string   // a key with which the positional values may be omitted
	keys             []Key    // implemented keys
	plannedKeys      []string // keys that the language defines but that are not implemented
	anyKey           bool     // accepts any other key, such as a step's parameters
}

var (
	nameKey = Key{"name", "The name that other blocks use to refer to this block. Defaults to the function or file name"}
	fromKey = Key{"from", "The streams that the block reads, `from=orders` or `from=[a, b]`, or a [port](../pipelines/errors.md#ports) " +
		"such as `from=\"orders.rejected\"`. Defaults to the nearest step above"}
	whenKey      = Key{"when", "A condition: the block receives only the rows for which it is true. `otherwise` receives the rows that no sibling block matched"}
	onErrorKey   = Key{"on_error", "What happens to rejected rows: `dlq` (default), `fail` or `skip`"}
	annotatedKey = Key{"key", "The columns that identify the record an annotation belongs to. Defaults to the record's position"}
)

// vocabulary defines every annotation of the language.
var vocabulary = map[string]*annotationSpec{
	"source": {
		doc:    "Reads rows from files ([files.md](../pipelines/files.md)) or from other systems ([connectors.md](../pipelines/connectors.md)). Connectors accept additional keys",
		isHead: true, allowedInBlock: true, implemented: true, positional: []Key{{"uri", "`file://` followed by a path relative to the .dsl file: a file, a directory, or a pattern with `*` and `**`. Also `-` for standard input, `table://NAME` for a [table](../data/tables.md), or a connector URI"}},
		keys: []Key{
			nameKey, onErrorKey,
			{"format", "The [format](#formats), if it cannot be detected from the file's name or first bytes"},
			{"delimiter", "The CSV field separator: one character, or one of `comma semicolon tab pipe space`"},
			{"header", "`false` if the first line of a CSV file is a record. The columns then come from the contract, in contract order"},
			{"header_row", "The row or line that holds the column names, counting from 1: `header_row=3`, or `header_row=[1, 2]` for a two-row header " +
				"([files.md](../pipelines/files.md#header-rows-ranges-and-footers))"},
			{"range", "The table's cell range, including its header: `\"B3:F20\"`, or open-ended, `\"B3:F\"`. For a text file, a range of lines: `\"3:20\"` or `\"3:\"`"},
			{"skip_footer", "The number of rows to skip at the end, not counting blank rows"},
			{"types", "Explicit column types for a source without a contract: `types=[\"zip=string\", \"price=decimal(2)\"]`"},
			{"encoding", "The character encoding: `windows-1252`, `iso-8859-15`, `utf-16le`, `cp850`, `koi8-r` and others. The error for an unknown name lists them all"},
			{"null", "Strings that represent a missing value: `null=[\"NA\", \"-\"]`. In JSON, this can include the literal `NaN`"},
			{"decimal", "The decimal separator of numbers in text: `decimal=\",\"`"},
			{"thousands", "The thousands separator of numbers in text: `thousands=\".\"`"},
			{"compression", "`gzip`, `zstd`, `bzip2`, `xz`, `zip` or `none`. Overrides detection from the file's first bytes"},
			{"member", "The file to read from a ZIP archive with several files, or a pattern such as `\"*.csv\"`"},
			{"sheet", "The workbook sheet to read. Defaults to the first sheet that is not hidden"},
			{"merged", "How merged cells in a workbook are read. `fill`: every cell has the value. `blank`: only the first cell has it"},
			{"element", "The name of the XML elements to read as rows"},
			{"lists", "XML elements that are read as a list even if they occur only once: `lists=[item]`"},
			{"as_written", "XML elements that are a list only where they repeat, and an object only where they have members: `as_written=[author]`"},
			{"parents", "`true`: each XML row also includes the attributes and values of its enclosing elements"},
			{"widths", "The width of each column in a fixed-width file: `widths=[10, 4, 8]`"},
			{"width_unit", "The unit of the widths: `bytes` or `characters`"},
			{"bytes", "Parquet columns that hold binary data rather than text, for a source with a contract: `bytes=[\"hash\"]`"},
			{"hive_partitioning", "`true`: all directory names such as `day=2024-05-01` become columns. `false`: none do ([files.md](../pipelines/files.md#hive-partitioning))"},
			{"resume", "`true`: a run in a cluster reads only the data that earlier runs of the pipeline have not read ([connectors.md](../connectors/incremental.md#incremental-reads))"},
			{"follow", "`true`: the source is unbounded and reads rows as they arrive ([streams.md](../pipelines/streams.md))"},
			{"max_rejected", "The run fails if the source rejects more rows than this: a count such as `100`, or a percentage such as `1%`"},
		},
		plannedKeys: []string{"nonfinite"},
	},
	"step": {
		doc: "Transforms rows with a [built-in step](#built-in-steps), a [SQL query](../pipelines/sql.md), a [Python function](../pipelines/python.md), " +
			"[another program](../pipelines/exec-steps.md), or a Go function whose name starts with an upper-case letter. Any " +
			"other keys are passed to the step as arguments",
		isHead: true, allowedInBlock: true, implemented: true, positional: []Key{{"function", "The name of the step"}},
		keys: []Key{
			nameKey, fromKey,
			{"with", "The right side of a join"},
			{"on", "The join columns: `on=\"origin=iata\"`, or `on=id` if the name is the same on both sides"},
			{"key", "The columns by which `aggregate`, `distinct`, `window`, `top` and `pivot` group rows"},
			whenKey,
			{"kind", "The join type: `inner` (default), `left`, `semi` or `anti`. The built-in join also supports `right`, `full` and `cross`"},
			{"within", "How long `distinct` remembers a key, or the maximum difference between the timestamps of joined rows ([streams.md](../pipelines/stream-state.md#stateful-steps))"},
			onErrorKey,
		},
		plannedKeys: []string{"reads", "writes"}, anyKey: true,
	},
	"sink": {
		doc: "Writes rows to a file ([files.md](../pipelines/writing-files.md#output-formats)) or to another system " +
			"([connectors.md](../pipelines/connectors.md)). Connectors accept additional keys",
		isHead: true, allowedInBlock: true, implemented: true, positional: []Key{{"uri", "`file://` followed by a path relative to the .dsl file, where `{column}` writes one file per value. Also `-` for standard output, `table://NAME` for a [table](../data/tables.md), or a connector URI"}},
		keys: []Key{
			nameKey, fromKey, whenKey, onErrorKey,
			{"format", "The [format](#formats), if it cannot be detected from the file's name"},
			{"delimiter", "The CSV field separator, as for a source"},
			{"sheet", "The name of the workbook sheet"},
			{"spreadsheet", "`true`: CSV cells that start like a formula get a leading apostrophe ([writing-files.md](../pipelines/writing-files.md#opening-csv-files-in-a-spreadsheet))"},
			{"hive_partitioning", "`true`: columns that appear in directory names, as in `year={year}/`, are omitted from the files ([files.md](../pipelines/writing-files.md#partitioned-output))"},
			{"mask", "`true`: the sink masks its pii columns ([personal-data.md](../data/personal-data.md#masking-in-sinks))"},
			{"reread", "With `mode=upsert`: `merge` keeps the rows that `--reread` does not write again, and `replace` deletes them all. By default, the pipeline deletes only its own ([stream-operations.md](../pipelines/stream-operations.md#starting-from-scratch))"},
			{"delivery", "In a streaming pipeline: `at_least_once` writes rows immediately instead of after their checkpoint ([streams.md](../pipelines/streams.md#exactly-once-delivery))"},
			{"every", "In a streaming pipeline: how often to start a new file, such as `10m`"},
			{"size", "In a streaming pipeline: the file size at which to start a new file, such as `128Mi`"},
		},
		plannedKeys: []string{"nonfinite"},
	},
	"dlq": {
		doc:    "Stores rejected rows. Inside another block, it receives that block's rejected rows. As a block of its own, it receives all rejected rows that no other `@dlq` receives",
		isHead: true, allowedInBlock: true, implemented: true, positional: []Key{{"uri", "`file://` followed by a path that ends in `.jsonl`"}},
		keys: []Key{nameKey, {"from", "The block or port whose rejected rows it receives: `\"X\"`, `\"X.rejected\"` or `\"X.unmatched\"`"}},
	},
	"discard": {
		doc:    "Drops and counts the rows that it receives. With `when=otherwise`, it declares that rows matching no condition are not needed",
		isHead: true, allowedInBlock: true, implemented: true, positional: []Key{{"reason", "Why the rows are dropped"}},
		keys: []Key{nameKey, fromKey, whenKey},
	},
	"retry": {
		doc: "Retries a Go step ([go-steps.md](../pipelines/go-steps.md#errors-and-output)) or a connector " +
			"([connectors.md](../pipelines/connectors.md#retries)) after a transient error",
		allowedInBlock: true, implemented: true, positional: []Key{{"times", "The number of retries, at most 1,000"}},
		keys: []Key{{"backoff", "The delay before the first retry, 1s by default. It doubles after each retry, up to one hour"}, {"budget", "The time limit for starting retries, measured from the first call or, for a connector, from the first failure. Defaults to 5m"}},
	},
	"llm": {
		doc:    "Sends each row to a language model, adds the answer to the row and records it as an annotation ([language.md](../pipelines/language.md#llm-steps))",
		isHead: true, allowedInBlock: true, implemented: true, positional: []Key{{"model", "`PROVIDER:MODEL`, such as `openai:gpt-4o-mini`"}},
		keys: []Key{
			{"prompt", "The prompt file, relative to the .dsl file. In the prompt, `{{column}}` refers to a column listed in `input`"},
			{"input", "The columns that are sent to the model"},
			{"output", "The contract that answers must satisfy, as for `@contract`. Its columns are added to the row"},
			annotatedKey,
			{"annotation_type", "The type of the annotations. Defaults to `classification`"},
			{"allow_pii", "The pii columns in `input` that may be sent to the model"},
			{"budget", "The step's spending limit: `\"5 USD\"` or `\"200000 tokens\"`"},
			{"per", "The budget period in a streaming pipeline, such as `1d`"},
			{"max_tokens", "The maximum number of tokens in one answer. Defaults to 256"},
			{"confidence", "The name of the confidence column. Defaults to `confidence`"},
			{"label", "The answer field that the confidence applies to. Defaults to the first field"},
			{"name", "The name that other blocks use to refer to this block. Defaults to `llm`"},
			fromKey, whenKey, onErrorKey,
		},
	},
	"annotate": {
		doc:            "Allows a Go step to record annotations with `ctx.Annotate` ([go-steps.md](../pipelines/go-steps.md#annotations))",
		allowedInBlock: true, implemented: true, keys: []Key{annotatedKey},
	},
	"quality": {
		doc:            "Declares a quality rule over all rows of a source or step ([quality.md](../pipelines/quality.md))",
		allowedInBlock: true, implemented: true,
		positional: []Key{{"metric", "`nullValues`, `missingValues`, `invalidValues`, `duplicateValues`, `rowCount`, `rowCountChange`, `range`, `freshness`, `reference`, `expression` or `sql`"}},
		keys: []Key{
			{"column", "The column to check. `duplicateValues` also accepts a list of columns"},
			{"missingValues", "The values that count as missing, in addition to null"},
			{"validValues", "For `invalidValues`: the allowed values"},
			{"pattern", "For `invalidValues`: a regular expression that text values must match"},
			{"min", "For `range`: the lowest allowed value"},
			{"max", "For `range`: the highest allowed value"},
			{"with", "For `reference`: the stream that must contain the values"},
			{"on", "For `reference`: the columns to compare, as for a join"},
			{"refresh", "For `reference` in a streaming pipeline: how often a bounded stream is read again"},
			{"within", "For `reference` to an unbounded stream: how long after a row its values may arrive in that stream"},
			{"runs", "For `rowCountChange`: the number of successful runs to average for the comparison. Defaults to 1"},
			{"holds", "For `expression` and `sql`: the condition that each row must meet"},
			{"query", "For `sql`: a query that returns the measured number"},
			{plan.MustBe, "The measured value must equal this. If the rule has no operator, the value must be 0"},
			{plan.MustNotBe, "The measured value must differ from this"},
			{plan.MustBeGreaterThan, "The measured value must be above this"},
			{plan.MustBeGreaterOrEqualTo, "The measured value must be at least this"},
			{plan.MustBeLessThan, "The measured value must be below this"},
			{plan.MustBeLessOrEqualTo, "The measured value must be at most this"},
			{plan.MustBeBetween, "`[LOW, HIGH]`: the measured value must be above LOW and below HIGH"},
			{plan.MustNotBeBetween, "The opposite of `mustBeBetween`"},
			{"unit", "`rows` (default), or `percent` of the stream's rows"},
			{"severity", "`block` (default): a run that violates the rule fails and publishes nothing. `warn`: the violation is only reported"},
			{"name", "The name of the rule in results. Defaults to the metric and column names"},
		},
	},
	"contract": {
		doc:            "Validates the rows of a source or step against a contract",
		allowedInBlock: true, implemented: true, positional: []Key{{"type", "A Go struct, such as `contracts.Sale`, or an Open Data Contract Standard file, such as `contracts/sale.odcs.yaml`"}}, keys: []Key{onErrorKey},
	},
	"requires": {
		doc:            "Declares the resources that a block needs. They determine where its slice is placed, and are also the slice's limits",
		allowedInBlock: true, allowedInSection: true, implemented: true,
		keys: []Key{
			{"cpu", "The number of CPUs, such as `0.5`"},
			{"memory", "Memory, such as `128Mi`"},
			{"disk", "The maximum size of a file that the slice can write, such as `1Gi`"},
			{"gpu", "The number of GPUs, such as `1`, or a type and a count: `gpu=\"h100:2\"`"},
			{"system", "The root file system of a [Python step or an exec step](../pipelines/python.md#in-a-cluster)"},
			{"packages", "A directory of [Python packages](../pipelines/python-packages.md) for a Python step or an exec step"},
			{"label", "Labels that the node must have: `label=[\"disk=ssd\"]`"},
			{"time", "The slice's time limit, such as `10m`"},
		},
		plannedKeys: []string{"replicas"},
	},
	"parallel": {
		doc:            "Runs a source or step in several slices, each of which processes a share of the rows. In a batch pipeline, they are workers",
		allowedInBlock: true, implemented: true, positional: []Key{{"number", "The number of slices, at most 64"}},
		keys: []Key{
			{"key", "On a row-by-row step: rows with equal values in these columns go to the same slice and stay in order"},
			{"max", "On a step in a streaming pipeline: the cluster autoscales up to this many slices while the lag grows"},
			{"broadcast", "On a join: `true` sends the entire right side to every slice instead of partitioning both sides by `on=`"},
		},
	},
	"affinity": {
		doc:            "Restricts the nodes on which a block can run",
		allowedInBlock: true, allowedInSection: true, implemented: true,
		keys: []Key{
			{"label", "A label that the node must have: `disk=ssd`"},
			{"colocate_with", "A block that must run on the same node as this slice: `step:X`"},
			{"domain", "A node label, such as `zone`. All slices of the run with this domain are placed on nodes that have the same value for the label"},
			{"spread", "`node`: the slice does not share a node with any other slice of the run"},
		},
	},
	"herd":   {doc: "The herd that the pipeline belongs to. The pipeline uses that herd's quota and secrets", allowedInBlock: true, allowedInSection: true, implemented: true, positional: []Key{{"name", "The name of the herd"}}},
	"secret": {doc: "Passes one of the herd's secrets to a Go step, an `@llm` step, or a source or sink that uses a connector", allowedInBlock: true, implemented: true, positional: []Key{{"path", "The path of the secret, such as `warehouse/password`"}}, keys: []Key{{"as", "`env:NAME` for an environment variable, `file`, or `auth` for a connector or a language model. By default, the step reads the secret with `ctx.Secret`"}}},
	"egress": {doc: "Allows a [Go step](../pipelines/go-steps.md#connections), or a [Python or exec step](../pipelines/python-packages.md#connections), to connect to a host outside the cluster", allowedInBlock: true, implemented: true, positional: []Key{{"address", "`HOST:PORT`, such as `api.example.org:443`"}}},
	"nulls":  {doc: "Sets how expressions handle nulls ([expressions.md](../pipelines/expressions.md#nulls))", allowedInSection: true, implemented: true, positional: []Key{{"rules", "`sql`: an operator returns null for a null operand, and a null condition counts as false. `reject`: a null operand rejects the row. The default is `sql`"}}},
	"owner":  {doc: "The person or team responsible for the pipeline", allowedInSection: true, implemented: true, positional: []Key{{"mail", "An email address"}}},
	"module": {doc: "The layer that the pipeline belongs to", allowedInSection: true, implemented: true, positional: []Key{{"layer", "The name of the layer"}}},
	"dialect": {
		doc:              "Selects whose result SQL gets where DuckDB and PostgreSQL differ ([language.md](../pipelines/language.md#sql-dialects))",
		allowedInSection: true, implemented: true, positional: []Key{{"database", "`duckdb` (the default) or `postgres`"}},
	},
	"language": {
		doc:              "Has no effect, and can be removed",
		allowedInSection: true, implemented: true, positional: []Key{{"version", "Must be `" + acceptedVersion + "`"}},
	},
	"name": {
		doc:              "The [name](../pipelines/language.md#pipeline-names) under which the pipeline's read positions, checkpoints, row counts and schedule are stored",
		allowedInSection: true, implemented: true, positional: []Key{{"name", "At most 40 lower-case letters, digits and hyphens, or several such parts with dots between them. Defaults to the file name, or in a [project](../pipelines/projects.md#names) to the project and the path"}},
	},
	"token": {
		doc:            "Allows a Go step to prove its identity to another system with `ctx.Token` ([go-steps.md](../pipelines/go-steps.md#tokens))",
		allowedInBlock: true, implemented: true, positional: []Key{{"audience", "The value that the other system expects in the `aud` claim"}},
	},
	"metrics": {
		doc:            "Makes the node scrape the Prometheus metrics that a Go step serves in its slice ([metrics.md](../operate/metrics.md#scrape-a-steps-metrics-endpoint))",
		allowedInBlock: true, implemented: true,
		keys: []Key{{"port", "The port on 127.0.0.1, from 1024 to 65535"}, {"path", "The HTTP path of the metrics. Defaults to `/metrics`"}},
	},
	"param": {
		doc:              "Declares a parameter, which URIs and expressions reference as `${name}`",
		allowedInSection: true, implemented: true, positional: []Key{{"name", "The name of the parameter"}},
		keys: []Key{{"type", "`string` (default), `int`, `float`, `bool`, `duration` or `time`"}, {"default", "The value to use if a run does not set the parameter"}},
	},
	"partitioned": {
		doc:              "Makes each run process one interval of time, which the parameters `partition`, `start`, `end`, `local_start` and `local_end` describe ([partitions.md](../pipelines/partitions.md))",
		allowedInSection: true, implemented: true,
		keys: []Key{
			{"by", "`hour`, `day`, `week` or `month`"},
			{"since", "The date on which the first partition starts"},
			{"zone", "The time zone in which days start, such as `Europe/Paris`. Defaults to UTC"},
			{"lookback", "How many of the latest partitions run at each scheduled time, even if they have run before"},
		},
	},
	"schedule": {
		doc:              "Runs the pipeline on a schedule, once it has been added to a cluster with `runink schedule add` ([schedules.md](../pipelines/schedules.md))",
		allowedInSection: true, implemented: true, positional: []Key{{"times", "Minute, hour, day of the month, month and day of the week, as in cron: `0 6 * * 1-5`. Also `@hourly`, `@daily`, `@weekly`, `@monthly` and `@yearly`. Optional with `on=`"}},
		alternative: "on",
		keys: []Key{
			{"on", "The [tables](../data/tables.md#running-a-pipeline-when-a-table-changes) whose changes start a run: `on=[orders, shop.customers]`"},
			{"zone", "The time zone, such as `Europe/Paris`. Defaults to UTC"},
			{"missed", "What happens to runs that were missed while the cluster was down: `run` (default) runs the pipeline once afterwards, and `skip` does not"},
			{"overlap", "What happens when a run is due before the previous run has finished: `wait` (default), `skip`, or `allow` to run both concurrently"},
		},
	},

	"window": {
		doc:            "Sets a step's event time, and the windows of `aggregate` and `top` ([streams.md](../pipelines/streams.md#windows))",
		allowedInBlock: true, implemented: true,
		keys: []Key{
			{"time", "The column that holds a row's event time. A join needs one for each side. `arrival` uses the machine's clock"},
			{"tumbling", "The length of consecutive, non-overlapping windows, such as `1m`. `1w`, `1mo` and `1y` follow the calendar"},
			{"sliding", "The length of overlapping windows"},
			{"every", "The interval between the starts of consecutive sliding windows"},
			{"session", "How long a key must go without rows before its window closes"},
			{"zone", "The time zone in which windows of whole days, weeks or months start. Defaults to UTC"},
			{"early", "With `true`, an aggregate also emits the results of open windows, and adds the column `window_final`"},
			{"lateness", "How long a window stays open after its end. Defaults to 0s"},
			{"idle", "How long a source must be caught up before time advances without new rows"},
			{"ahead", "How far in the future a row's timestamp may be. Defaults to 1h"},
			{"jump", "How far one row may advance the watermark. A row that is further ahead advances it only if the next row is also that far ahead. Defaults to the lateness plus two window lengths, but at least 15m, or plus 1h without a window length. `off` sets no limit"},
		},
	},
	"checkpoint": {
		doc:              "Sets how often a streaming pipeline commits a checkpoint ([streams.md](../pipelines/streams.md#checkpoints))",
		allowedInSection: true, implemented: true,
		keys: []Key{{"every", "The interval between checkpoints. Defaults to 10s"}, {"over", "The period over which quality rules and `max_rejected=` are evaluated. Defaults to 1h"}},
	},
	"use": {
		doc:              "Makes the steps, queries and contracts of another directory available in the file ([modules.md](../pipelines/modules.md))",
		allowedInSection: true, implemented: true, positional: []Key{{"directory", "A path from the project's directory, a path that starts with `./` or `../`, or the import path of a Go package"}},
		keys: []Key{{"as", "The directory's name in this file. Defaults to the last element of its path"}},
	},
}

// AnnotationDoc documents an implemented annotation.
type AnnotationDoc struct {
	Name, Doc      string
	Block, Section bool // where the annotation is allowed
	Values, Keys   []Key
}

// Reference returns the documentation of every implemented annotation, sorted by name.
func Reference() []AnnotationDoc {
	var out []AnnotationDoc
	for _, name := range AnnotationNames() {
		if s := vocabulary[name]; s.implemented {
			out = append(out, AnnotationDoc{Name: name, Doc: s.doc, Block: s.allowedInBlock, Section: s.allowedInSection, Values: s.positional, Keys: s.keys})
		}
	}
	return out
}

// AnnotationNames returns the sorted names of all annotations, including unimplemented ones.
func AnnotationNames() []string {
	names := make([]string, 0, len(vocabulary))
	for n := range vocabulary {
		names = append(names, n)
	}
	sort.Strings(names)
	return names
}

// CheckFile reports an error for every annotation or key that is unknown, misplaced or not implemented.
func CheckFile(f *File, diags *Diagnostics) {
	for _, a := range f.Feature.Defaults {
		CheckAnnotation(a, InSection, diags)
	}
	for _, sc := range f.Scenarios {
		for _, a := range sc.Defaults {
			CheckAnnotation(a, InSection, diags)
		}
		for _, b := range sc.Blocks {
			CheckAnnotation(b.Head, InBlock, diags)
			for _, m := range b.Mods {
				CheckAnnotation(m, InBlock, diags)
			}
		}
	}
}

const notImplementedHint = "remove it; docs/start/status.md lists what is implemented"

// CheckAnnotation validates an annotation's name, context, keys and number of positional values. It returns false if
// the annotation cannot be used at all.
func CheckAnnotation(a *Annotation, where AnnotationContext, diags *Diagnostics) bool {
	if a.Name == "" {
		return false // already reported by the scanner
	}
	s := vocabulary[a.Name]
	if s == nil {
		diags.AddAt(CodeAnnotation, a, "unknown annotation @%s", a.Name).
			WithHint("%s", orElse(DidYouMean(a.Name, AnnotationNames()), "the annotations are listed in docs/reference/language.md"))
		return false
	}
	if where == InBlock && !s.allowedInBlock {
		diags.AddAt(CodeMisplaced, a, "@%s is allowed only above Feature: or Scenario:", a.Name).
			WithHint("move it directly above the header line")
		return false
	}
	if where == InSection && !s.allowedInSection {
		diags.AddAt(CodeMisplaced, a, "@%s cannot be used as a default for Feature: or Scenario:", a.Name).
			WithHint("end the block above the header with a blank line or prose, or move @%s into a block", a.Name)
		return false
	}
	if !s.implemented {
		diags.AddAt(CodeNotImplemented, a, "not implemented yet: @%s", a.Name).
			WithHint(notImplementedHint)
		return false
	}
	checkArgs(a, s, diags)
	return true
}

// hasSchemeKeys reports whether the annotation's URI is that of a connector or a managed table. If so, the connector or
// the compiler validates the keys that the language does not define.
func (a *Annotation) hasSchemeKeys() bool {
	uri := a.Positional(0)
	return (a.Name == "source" || a.Name == "sink") && uri != nil && (plan.Scheme(uri.Value.Text) != "" || strings.HasPrefix(uri.Value.Text, plan.TableScheme))
}

// ConnectorArgs returns the arguments whose keys the language does not define. They belong to a connector.
func (a *Annotation) ConnectorArgs() []*Arg {
	var out []*Arg
	known := keyNames(vocabulary[a.Name].keys)
	for i := range a.Args {
		if k := a.Args[i].Key; k != "" && !slices.Contains(known, k) {
			out = append(out, &a.Args[i])
		}
	}
	return out
}

func checkArgs(a *Annotation, s *annotationSpec, diags *Diagnostics) {
	n, allowsUnknownKeys := 0, s.anyKey || a.hasSchemeKeys()
	for i := range a.Args {
		arg := &a.Args[i]
		switch {
		case arg.Key == "":
			if n++; n > len(s.positional) {
				diags.Add(CodeArgs, arg.KeyPos, arg.Value.Width(), "@%s takes %s", a.Name, describePositionalCount(len(s.positional))).
					WithHint("write key=value; the keys are %s", joinNames(keyNames(s.keys)))
			}
		case arg.Column && s.anyKey: // the step validates its own columns
		case arg.Column:
			diags.Add(CodeKey, arg.KeyPos, len(arg.Key), "@%s cannot define column %q", a.Name, arg.Key).
				WithHint("write keys without backquotes: %s", joinNames(keyNames(s.keys)))
		case slices.Contains(keyNames(s.keys), arg.Key):
		case slices.Contains(s.plannedKeys, arg.Key):
			diags.Add(CodeNotImplemented, arg.KeyPos, len(arg.Key), "not implemented yet: %s= in @%s", arg.Key, a.Name).
				WithHint(notImplementedHint)
		case !allowsUnknownKeys:
			d := diags.Add(CodeKey, arg.KeyPos, len(arg.Key), "@%s has no key %q", a.Name, arg.Key)
			if suggestion := DidYouMean(arg.Key, keyNames(s.keys)); suggestion != "" {
				d.WithHint("%s", suggestion)
			} else if len(s.keys) > 0 {
				d.WithHint("the valid keys are %s", joinNames(keyNames(s.keys)))
			} else {
				d.WithHint("this annotation takes no keys")
			}
		}
	}
	if hasAlternative := s.alternative != "" && a.Arg(s.alternative) != nil; n < len(s.positional) && !hasAlternative && !a.Broken() {
		diags.AddAt(CodeValue, a, "@%s is missing its %s argument", a.Name, s.positional[n].Name).WithHint("write @%s(\"…\")", a.Name)
	}
}

func describePositionalCount(n int) string {
	switch n {
	case 0:
		return "no positional values"
	case 1:
		return "one positional value"
	}
	return "fewer positional values"
}

func keyNames(keys []Key) []string {
	out := make([]string, len(keys))
	for i, k := range keys {
		out[i] = k.Name
	}
	return out
}

func joinNames(names []string) string { return cmp.Or(strings.Join(names, ", "), "none") }

func orElse(s, fallback string) string {
	if s != "" {
		return s
	}
	return fallback
}
