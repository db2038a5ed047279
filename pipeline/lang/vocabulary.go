package lang

import (
	"slices"
	"sort"

	"github.com/runink/runink/internal/plan"
)

// Where says where an annotation stands.
type Where uint8

// Places of annotations.
const (
	InBlock Where = iota
	InSection
)

// Key is an argument of an annotation. Its Doc is a line of docs/reference/language.md.
type Key struct{ Name, Doc string }

// spec describes one annotation of the language. A key that is in `later`, or an
// annotation that is not built, is answered with CodeNotBuilt: it is no typing error.
type spec struct {
	doc     string
	head    bool     // heads a block
	block   bool     // may stand in a block
	section bool     // may stand above Feature: or Scenario:
	built   bool     // in this version
	pos     []Key    // positional values
	keys    []Key    // keys that are built
	later   []string // keys of the language that are not
	open    bool     // takes any other key: parameters of a step
}

var (
	nameKey      = Key{"name", "The name by which others refer to the block. Without it, the name of the function or file is taken"}
	fromKey      = Key{"from", "The streams that the block reads, `from=orders` or `from=[a, b]`, or a [port](../pipelines/language.md#ports) such as `from=\"orders.rejected\"`. Without it, it reads the nearest step above"}
	whenKey      = Key{"when", "A condition: only rows for which it is true come here. `otherwise` takes the rows that no sibling took"}
	onErrorKey   = Key{"on_error", "What becomes of rejected rows: `dlq` (default), `fail` or `skip`"}
	annotatedKey = Key{"key", "The columns by which an annotation names its record. Without it, the record's position does"}
)

// vocabulary is every annotation of the language.
var vocabulary = map[string]*spec{
	"source": {
		doc:  "Reads rows from files ([files.md](../pipelines/files.md)) or other systems ([connectors.md](../pipelines/connectors.md)), whose connectors have keys of their own",
		head: true, block: true, built: true, pos: []Key{{"uri", "`file://` and a path relative to the .dsl: a file, a folder, or a pattern with `*` and `**`. `-` for standard input, or the URI of a connector"}},
		keys: []Key{
			nameKey, onErrorKey,
			{"format", "The [format](#formats), if neither the file's name nor its first bytes tell it"},
			{"delimiter", "What separates the fields of CSV: one character, or `comma semicolon tab pipe space`"},
			{"header", "`false` if the first line of a CSV file is a record: the columns are then the contract's, in its order"},
			{"header_row", "The row or line with the column names, from 1: `header_row=3`, or `header_row=[1, 2]` for a header of two rows ([files.md](../pipelines/files.md#where-the-table-is))"},
			{"range", "The cells of the table, with its header: `\"B3:F20\"`, or with an open end `\"B3:F\"`. In a text file, lines: `\"3:20\"` or `\"3:\"`"},
			{"skip_footer", "How many rows to leave out at the end, not counting blank ones"},
			{"types", "The types of some columns, for a source without a contract: `types=[\"zip=string\", \"price=decimal(2)\"]`"},
			{"encoding", "`windows-1252`, `iso-8859-15`, `utf-16le`, `cp850`, `koi8-r` and others. A wrong name lists them"},
			{"null", "Texts that stand for a missing value: `null=[\"NA\", \"-\"]`. In JSON also the word `NaN`"},
			{"decimal", "The decimal separator of CSV: `decimal=\",\"`"},
			{"thousands", "What stands between thousands in CSV: `thousands=\".\"`"},
			{"compression", "`gzip`, `zstd`, `bzip2`, `xz`, `zip` or `none`, if the first bytes must not decide"},
			{"member", "The file to read in a ZIP archive that has several, or a pattern such as `\"*.csv\"`"},
			{"sheet", "The sheet of a workbook; without it, the first that is not hidden"},
			{"merged", "`fill`: all merged cells of a workbook have their value. `blank`: only the first has"},
			{"element", "The name of the XML elements that are rows"},
			{"lists", "XML elements that are a list even where there is only one: `lists=[item]`"},
			{"parents", "`true`: each XML row also has the attributes and values of the elements around it"},
			{"widths", "The characters of each column in a file of fixed width: `widths=[10, 4, 8]`"},
			{"width_unit", "`bytes` or `characters`: what the widths count"},
			{"bytes", "Columns of a Parquet file whose bytes are no text, for a source with a contract: `bytes=[\"hash\"]`"},
			{"hive_partitioning", "`true`: the names of folders, such as `day=2024-05-01`, give columns ([files.md](../pipelines/files.md#folders-that-give-columns))"},
			{"resume", "`true`: a run in a cluster reads only what no earlier run of the pipeline has read ([connectors.md](../pipelines/connectors.md#going-on))"},
			{"follow", "`true`: the source never ends, and reads rows as they come ([streams.md](../pipelines/streams.md))"},
			{"max_rejected", "The run fails when the source has rejected more rows than this: `100`, or `1%` of all"},
		},
		later: []string{"nonfinite"},
	},
	"step": {
		doc:  "Turns rows into others: a [built-in step](#built-in-steps), or a Go function whose name begins in upper case. Further keys are the arguments of the step",
		head: true, block: true, built: true, pos: []Key{{"function", "The name of the step"}},
		keys: []Key{
			nameKey, fromKey,
			{"with", "The right side of a join"},
			{"on", "The columns by which a join compares, `on=\"origin=iata\"`, or `on=id` if both sides have it"},
			{"key", "The columns by which `aggregate`, `distinct`, `window`, `top` and `pivot` group rows"},
			whenKey,
			{"kind", "The kind of a join: `inner` (default), `left`, `semi` or `anti`. The built-in join also has `right`, `full` and `cross`"},
			{"within", "How long `distinct` remembers a key, or how far apart the times of a join's rows may be ([streams.md](../pipelines/streams.md#steps-with-state))"},
			onErrorKey,
		},
		later: []string{"reads", "writes"}, open: true,
	},
	"sink": {
		doc:  "Writes rows to a file ([files.md](../pipelines/files.md#what-a-sink-writes)) or to another system ([connectors.md](../pipelines/connectors.md)), whose connector has keys of its own",
		head: true, block: true, built: true, pos: []Key{{"uri", "`file://` and a path relative to the .dsl, with `{column}` for one file for each value, or `-` for standard output; or the URI of a connector"}},
		keys: []Key{
			nameKey, fromKey, whenKey, onErrorKey,
			{"format", "The [format](#formats), if the file's name does not tell it"},
			{"delimiter", "What separates the fields of CSV, as for a source"},
			{"sheet", "The name of the sheet in a workbook"},
			{"hive_partitioning", "`true`: columns that name folders, as in `year={year}/`, are left out of the files ([files.md](../pipelines/files.md#partitioned-output))"},
			{"mask", "`true`: the sink masks its pii columns ([personal-data.md](../data/personal-data.md#what-sinks-write))"},
			{"delivery", "Behind a followed source: `at_least_once` writes rows at once, and not after their checkpoint ([streams.md](../pipelines/streams.md#what-sinks-promise))"},
			{"every", "Behind a followed source: how often a new file begins, such as `10m`"},
			{"size", "Behind a followed source: the size from which a new file begins, such as `128Mi`"},
		},
		later: []string{"nonfinite"},
	},
	"dlq": {
		doc:  "Keeps rejected rows. Beside the head of a block it takes that block's, alone all that no other takes",
		head: true, block: true, built: true, pos: []Key{{"uri", "`file://` and a path that ends with `.jsonl`"}},
		keys: []Key{nameKey, {"from", "Whose rejected rows it takes: `\"X\"`, `\"X.rejected\"` or `\"X.unmatched\"`"}},
	},
	"discard": {
		doc:  "Drops the rows that it takes, and counts them. With `when=otherwise` it says that rows which no condition takes are not wanted",
		head: true, block: true, built: true, pos: []Key{{"reason", "Why they are dropped"}},
		keys: []Key{nameKey, fromKey, whenKey},
	},
	"retry": {
		doc:   "Calls a Go step ([go-steps.md](../pipelines/go-steps.md#errors-and-output)) or a connector ([connectors.md](../pipelines/connectors.md#retries)) again after an error that can pass",
		block: true, built: true, pos: []Key{{"times", "How often it is called again, at most 1,000"}},
		keys: []Key{{"backoff", "The wait before the first time, 1s by default. It doubles, up to an hour"}, {"budget", "No call begins later than this after the first, or after a connector's first failure; 5m by default"}},
	},
	"llm": {
		doc:  "Asks a language model about each row, adds the answer to the row and records it as an annotation ([language.md](../pipelines/language.md#steps-that-ask-a-language-model))",
		head: true, block: true, built: true, pos: []Key{{"model", "`PROVIDER:MODEL`, such as `openai:gpt-4o-mini`"}},
		keys: []Key{
			{"prompt", "The file with the instructions, relative to the .dsl. `{{column}}` in it refers to a column of `input`"},
			{"input", "The columns that are sent to the model"},
			{"output", "The contract of an answer, as for `@contract`. Its columns are added to the row"},
			annotatedKey,
			{"annotation_type", "The type of the annotations. Without it, `classification`"},
			{"allow_pii", "The pii columns of `input` that may be sent"},
			{"budget", "The most that the step may use: `\"5 USD\"` or `\"200000 tokens\"`"},
			{"per", "The period of the budget in a pipeline that never ends, such as `1d`"},
			{"max_tokens", "The most tokens of one answer. Without it, 256"},
			{"confidence", "The name of the column for the confidence. Without it, `confidence`"},
			{"label", "The field of an answer that the confidence is about. Without it, the first"},
			{"name", "The name by which others refer to the block. Without it, `llm`"},
			fromKey, whenKey, onErrorKey,
		},
	},
	"annotate": {
		doc:   "Lets a Go step record annotations, by `ctx.Annotate` ([go-steps.md](../pipelines/go-steps.md#annotations))",
		block: true, built: true, keys: []Key{annotatedKey},
	},
	"quality": {
		doc:   "A rule about all rows of a source or step ([quality.md](../pipelines/quality.md))",
		block: true, built: true,
		pos: []Key{{"metric", "`nullValues`, `missingValues`, `invalidValues`, `duplicateValues`, `rowCount`, `rowCountChange`, `range`, `freshness`, `reference` or `expression`"}},
		keys: []Key{
			{"column", "The column that is judged; for `duplicateValues` also a list"},
			{"missingValues", "The values that count as missing, beside null"},
			{"validValues", "For `invalidValues`: the values that are allowed"},
			{"pattern", "For `invalidValues`: a regular expression that a text must match"},
			{"min", "For `range`: the lowest value that is allowed"},
			{"max", "For `range`: the highest value that is allowed"},
			{"with", "For `reference`: the stream that must have the values"},
			{"on", "For `reference`: the columns that are compared, as for a join"},
			{"refresh", "For `reference` in a pipeline that never ends: how often a stream that ends is read again"},
			{"within", "For `reference` to a stream that never ends: how long after a row its values may come there"},
			{"runs", "For `rowCountChange`: with the mean of how many successful runs it compares. Without it, 1"},
			{"holds", "For `expression`: the condition that each row must meet"},
			{plan.MustBe, "The measured value must equal this. Without an operator, it must be 0"},
			{plan.MustNotBe, "The measured value must differ from this"},
			{plan.MustBeGreaterThan, "The measured value must be above this"},
			{plan.MustBeGreaterOrEqualTo, "The measured value must be at least this"},
			{plan.MustBeLessThan, "The measured value must be below this"},
			{plan.MustBeLessOrEqualTo, "The measured value must be at most this"},
			{plan.MustBeBetween, "`[LOW, HIGH]`: the measured value must be above the first and below the second"},
			{plan.MustNotBeBetween, "The opposite of `mustBeBetween`"},
			{"unit", "`rows` (default), or `percent` of the stream's rows"},
			{"severity", "`block` (default): a run that breaks the rule fails and publishes nothing. `warn`: it is only reported"},
			{"name", "The name of the rule in results. Without it, the metric and the columns"},
		},
	},
	"contract": {
		doc:   "Holds the rows of a source or step to a contract",
		block: true, built: true, pos: []Key{{"type", "A Go struct, `contracts.Sale`, or a file of the Open Data Contract Standard, `contracts/sale.odcs.yaml`"}}, keys: []Key{onErrorKey},
	},
	"requires": {
		doc:   "Says what a block needs. Its slice is placed by this, and gets no more",
		block: true, section: true, built: true,
		keys: []Key{
			{"cpu", "Processors, such as `0.5`"},
			{"memory", "Memory, such as `128Mi`"},
			{"disk", "The size of a file that the slice can write, such as `1Gi`"},
			{"gpu", "How many GPUs, such as `1`, or a type and a count: `gpu=\"h100:2\"`"},
			{"label", "Labels that the node must have: `label=[\"disk=ssd\"]`"},
			{"time", "How long the slice can run, such as `10m`"},
		},
		later: []string{"replicas"},
	},
	"parallel": {
		doc:   "On a source or step: several slices run it, each on a part of the rows, with the steps behind it that take row by row",
		block: true, built: true, pos: []Key{{"number", "How many slices, up to 64"}},
		keys: []Key{
			{"key", "On a step that takes row by row: rows that are equal in these columns go to one slice, and stay in order"},
			{"max", "On a step of a pipeline that never ends: the cluster adds slices up to this number while the lag grows"},
			{"broadcast", "On a join: `true` gives each slice the whole right side, in place of dividing both sides by `on=`"},
		},
	},
	"affinity": {
		doc:   "Says on which nodes a block can run",
		block: true, section: true, built: true,
		keys: []Key{
			{"label", "A label that the node must have: `disk=ssd`"},
			{"colocate_with", "A block whose node the slice shares: `step:X`"},
			{"domain", "A label of nodes, such as `zone`: all slices of the run with this domain run where it has one value"},
			{"spread", "`node`: the slice shares no node with another one of the run"},
		},
	},
	"herd":   {doc: "The herd that the pipeline belongs to, whose quota and secrets it uses", block: true, section: true, built: true, pos: []Key{{"name", "The name of the herd"}}},
	"secret": {doc: "Gives a Go step, an `@llm` step, or a source or sink with a connector, a secret of the herd", block: true, built: true, pos: []Key{{"path", "The path of the secret, such as `warehouse/password`"}}, keys: []Key{{"as", "`env:NAME` for a variable of the environment, `file`, or `auth` for a connector or a language model. Without it, the step asks for the secret by `ctx.Secret`"}}},
	"egress": {doc: "Lets a Go step connect to a host outside the cluster, by `ctx.Dial` ([go-steps.md](../pipelines/go-steps.md#connections))", block: true, built: true, pos: []Key{{"address", "`HOST:PORT`, such as `api.example.org:443`"}}},
	"nulls":  {doc: "Chooses what a null does in expressions ([expressions.md](../pipelines/expressions.md#nulls))", section: true, built: true, pos: []Key{{"rules", "`sql`: an operator gives a null for it, and a condition that is null does not hold. `reject` (default): it rejects the row"}}},
	"owner":  {doc: "Who answers for the pipeline", section: true, built: true, pos: []Key{{"mail", "An address of mail"}}},
	"module": {doc: "The layer that the pipeline belongs to", section: true, built: true, pos: []Key{{"layer", "Its name"}}},
	"token": {
		doc:   "Lets a Go step prove who it is to another system, by `ctx.Token` ([go-steps.md](../pipelines/go-steps.md#tokens))",
		block: true, built: true, pos: []Key{{"audience", "The name that the other system expects in the claim `aud`"}},
	},
	"metrics": {
		doc:   "Has the node collect the Prometheus metrics that a Go step serves in its slice ([metrics.md](../operate/metrics.md#metrics-that-a-program-serves))",
		block: true, built: true,
		keys: []Key{{"port", "The port on 127.0.0.1, from 1024 to 65535"}, {"path", "The path of the metrics. Without it, `/metrics`"}},
	},
	"param": {
		doc:     "Declares a parameter, which URIs and expressions use as `${name}`",
		section: true, built: true, pos: []Key{{"name", "The name of the parameter"}},
		keys: []Key{{"type", "`string` (default), `int`, `float`, `bool`, `duration` or `time`"}, {"default", "The value if a run gives none"}},
	},
	"schedule": {
		doc:     "Has a cluster run the pipeline by calendar, once `runink schedule add` gave it the pipeline ([schedules.md](../pipelines/schedules.md))",
		section: true, built: true, pos: []Key{{"times", "Minute, hour, day of the month, month and day of the week, as in cron: `0 6 * * 1-5`. Also `@hourly`, `@daily`, `@weekly`, `@monthly` and `@yearly`"}},
		keys: []Key{
			{"zone", "The time zone, such as `Europe/Paris`. Without it, the times are UTC"},
			{"missed", "What becomes of times at which the cluster was off: `run` (default) runs the pipeline once afterwards, `skip` does not"},
			{"overlap", "What becomes of a time at which the run before is not over: `wait` (default), `skip`, or `allow` for both at once"},
		},
	},

	"window": {
		doc:   "Gives a step its time, and `aggregate` and `top` their windows ([streams.md](../pipelines/streams.md#windows))",
		block: true, built: true,
		keys: []Key{
			{"time", "The column that says when a row has happened; for a join, one for each side. `arrival` is the clock of the machine"},
			{"tumbling", "The length of windows that follow each other, such as `1m`"},
			{"sliding", "The length of windows that overlap"},
			{"every", "The time between the starts of two sliding windows"},
			{"session", "The gap without rows that ends the window of a key"},
			{"zone", "The time zone in which windows of whole days begin. Without it, UTC"},
			{"lateness", "How long a window stays open after its end. Without it, 0s"},
			{"idle", "How long a source must be at its end before time passes without rows"},
			{"ahead", "How far in the future a row may be. Without it, 1h"},
			{"jump", "How far one row may move the watermark. A row that is further ahead moves it only when the next row is too"},
		},
	},
	"checkpoint": {
		doc:     "Says how often a pipeline with a followed source commits ([streams.md](../pipelines/streams.md#checkpoints))",
		section: true, built: true,
		keys: []Key{{"every", "The time between two checkpoints. Without it, 10s"}, {"over", "The period that quality rules and `max_rejected=` judge. Without it, 1h"}},
	},

	"use": {section: true, block: true, open: true},
}

// AnnotationDoc describes an annotation that is built.
type AnnotationDoc struct {
	Name, Doc      string
	Block, Section bool // where it may stand
	Values, Keys   []Key
}

// Reference describes every annotation that is built, in the order of their names.
func Reference() []AnnotationDoc {
	var out []AnnotationDoc
	for _, name := range AnnotationNames() {
		if s := vocabulary[name]; s.built {
			out = append(out, AnnotationDoc{Name: name, Doc: s.doc, Block: s.block, Section: s.section, Values: s.pos, Keys: s.keys})
		}
	}
	return out
}

// AnnotationNames lists every annotation of the language, built or not, sorted.
func AnnotationNames() []string {
	names := make([]string, 0, len(vocabulary))
	for n := range vocabulary {
		names = append(names, n)
	}
	sort.Strings(names)
	return names
}

// CheckFile reports every annotation and key that the language does not have, that
// stands where it may not, or that is not built.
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

const notBuiltHint = "remove it; docs/start/status.md lists what is built"

// CheckAnnotation checks one annotation's name, place, keys and number of values. It
// returns false when the annotation cannot be used at all.
func CheckAnnotation(a *Annotation, where Where, diags *Diagnostics) bool {
	if a.Name == "" {
		return false // reported by the scanner
	}
	s := vocabulary[a.Name]
	if s == nil {
		diags.Add(CodeAnnotation, a.Pos, a.Width(), "unknown annotation @%s", a.Name).
			WithHint("%s", orElse(DidYouMean(a.Name, AnnotationNames()), "the annotations are listed in docs/reference/language.md"))
		return false
	}
	if where == InBlock && !s.block {
		diags.Add(CodeMisplaced, a.Pos, a.Width(), "@%s stands only above Feature: or Scenario:", a.Name).
			WithHint("move it directly above the header line")
		return false
	}
	if where == InSection && !s.section {
		diags.Add(CodeMisplaced, a.Pos, a.Width(), "@%s cannot be a default of Feature: or Scenario:", a.Name).
			WithHint("end the block above the header with a blank line or prose, or move @%s into a block", a.Name)
		return false
	}
	if !s.built {
		diags.Add(CodeNotBuilt, a.Pos, a.Width(), "not built yet: @%s", a.Name).
			WithHint(notBuiltHint)
		return false
	}
	checkArgs(a, s, diags)
	return true
}

// connected reports whether a connector reads or writes the URI of the annotation. It judges the keys that
// the language does not know.
func (a *Annotation) connected() bool {
	uri := a.Positional(0)
	return (a.Name == "source" || a.Name == "sink") && uri != nil && plan.Scheme(uri.Value.Text) != ""
}

// Foreign returns the arguments whose keys are not the language's: those of a connector.
func (a *Annotation) Foreign() []*Arg {
	var out []*Arg
	known := names(vocabulary[a.Name].keys)
	for i := range a.Args {
		if k := a.Args[i].Key; k != "" && !slices.Contains(known, k) {
			out = append(out, &a.Args[i])
		}
	}
	return out
}

func checkArgs(a *Annotation, s *spec, diags *Diagnostics) {
	n, open := 0, s.open || a.connected()
	for i := range a.Args {
		arg := &a.Args[i]
		switch {
		case arg.Key == "":
			if n++; n > len(s.pos) {
				diags.Add(CodeArgs, arg.KeyPos, arg.Value.Width(), "@%s takes %s", a.Name, count(len(s.pos))).
					WithHint("write key=value; the keys are %s", list(names(s.keys)))
			}
		case arg.Column && s.open: // its own to judge
		case arg.Column:
			diags.Add(CodeKey, arg.KeyPos, len(arg.Key), "@%s makes no column %q", a.Name, arg.Key).
				WithHint("keys stand without backquotes: %s", list(names(s.keys)))
		case slices.Contains(names(s.keys), arg.Key):
		case slices.Contains(s.later, arg.Key):
			diags.Add(CodeNotBuilt, arg.KeyPos, len(arg.Key), "not built yet: %s= of @%s", arg.Key, a.Name).
				WithHint(notBuiltHint)
		case !open:
			d := diags.Add(CodeKey, arg.KeyPos, len(arg.Key), "@%s has no key %q", a.Name, arg.Key)
			if near := DidYouMean(arg.Key, names(s.keys)); near != "" {
				d.WithHint("%s", near)
			} else if len(s.keys) > 0 {
				d.WithHint("its keys are %s", list(names(s.keys)))
			} else {
				d.WithHint("it takes no keys")
			}
		}
	}
	if n < len(s.pos) && !a.Broken() {
		diags.Add(CodeValue, a.Pos, a.Width(), "@%s needs its %s", a.Name, s.pos[n].Name).WithHint("write @%s(\"…\")", a.Name)
	}
}

func count(n int) string {
	switch n {
	case 0:
		return "no positional value"
	case 1:
		return "one positional value"
	}
	return "fewer positional values"
}

func names(keys []Key) []string {
	out := make([]string, len(keys))
	for i, k := range keys {
		out[i] = k.Name
	}
	return out
}

func list(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	out := names[0]
	for _, n := range names[1:] {
		out += ", " + n
	}
	return out
}

func orElse(s, alt string) string {
	if s != "" {
		return s
	}
	return alt
}
