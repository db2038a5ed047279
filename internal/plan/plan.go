// Package plan defines the compiled form of a pipeline as plain data. `runink build` writes it into a bundle as
// plan.json, and every later stage reads it from there.
//
// The package owns the structure of plan.json and the invariants that Validate checks. It never executes anything,
// opens no files and imports no other Runink package, so the compiler, the scheduler, the agent and the slice
// runtime can all share it.
//
// A plan is a directed acyclic graph of blocks. Each block corresponds to one leading annotation in the .dsl file
// (@source, @step, @sink, @dlq or @discard). Blocks are fused into slices. A slice runs in one process, which it may
// share with other slices (see Plan.ProcessGroups). Slices that are connected by edges form a region, which is the
// unit of attempts, epochs and retries.
package plan

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Version is the version of plan.json that the compiler writes. Readers reject newer versions, and package migrate
// converts stored plans that the engine cannot run as they are.
const Version = 6

// Plan is one compiled scenario.
type Plan struct {
	Version  int    `json:"version"`
	Name     string `json:"name"`    // from @name, or the file stem plus the scenario slug if the file has several scenarios
	Feature  string `json:"feature"` // text of the Feature header; may be empty
	Scenario string `json:"scenario"`
	Herd     string `json:"herd"`
	Owner    string `json:"owner,omitempty"`
	Module   string `json:"module,omitempty"` // from @module: a catalog layer such as "bronze"
	Source   string `json:"source"`           // base name of the .dsl file

	// Text is the content of that file, for the web UI. Only a plan that can have a schedule has it.
	Text string `json:"text,omitempty"`

	// Named is true if Name comes from @name.
	Named bool `json:"named,omitempty"`

	// Nulls is NullsSQL if expressions use SQL's three-valued logic.
	Nulls string `json:"nulls,omitempty"`

	// OrdersBranches is true if a block that merges branches of one stream receives them one after another. Otherwise
	// their rows interleave batch by batch.
	OrdersBranches bool `json:"orders_branches,omitempty"`
	// SamplesByFile is true if the positions of a file's rows do not depend on the files before it, as in a task. It
	// requires SamplesOnlyRecords. Tasks then select the same rows as an undivided run.
	SamplesByFile bool `json:"samples_by_file,omitempty"`

	// Schedule is nil if the pipeline only runs on demand.
	Schedule *Schedule `json:"schedule,omitempty"`

	// Definitions holds, by name, the digests of the views and external tables that were compiled into the plan.
	Definitions map[string]string `json:"definitions,omitempty"`
	// Partitioned is nil unless each run processes an interval of time.
	Partitioned *Partitioning `json:"partitioned,omitempty"`
	// PartitionInputs is for the schedule of a partitioned pipeline.
	PartitionInputs PartitionInputs `json:"partition_inputs,omitzero"`

	// Stream is nil if every source is bounded.
	Stream *Stream `json:"stream,omitempty"`

	// Native is true if the bundle contains its own binary. It is false if every step is built in, in which case the
	// built-in engine runs the plan.
	Native bool `json:"native"`
	// Archs lists the architectures of the bundle's binaries. See RunsOn.
	Archs []string `json:"archs,omitempty"`

	// CodeDigest is the "sha256:…" digest of the .dsl file and the user's files that it references.
	CodeDigest string `json:"code_digest,omitempty"`

	Params  []Param           `json:"params,omitempty"`
	Schemas map[string]Schema `json:"schemas"` // by schema name: "contracts.Flight", "flights.Located", "delays"
	Blocks  []Block           `json:"blocks"`  // in topological order: a block only references earlier blocks
	Edges   []Edge            `json:"edges"`
	Slices  []Slice           `json:"slices"` // has an entry for each copy, unlike plan.json; see MarshalJSON
	Regions []Region          `json:"regions"`
	Columns []ColumnLineage   `json:"columns,omitempty"`

	// Part is set if this is a partial plan. Only slice processes read partial plans; see ReadPart.
	Part *Part `json:"part,omitempty"`

	blockIndex map[string]int // block index by name; built by Index
}

// NullsSQL is the value of Plan.Nulls that selects SQL null semantics.
const NullsSQL = "sql"

// Param is a run parameter, resolved at submission.
type Param struct {
	Name    string `json:"name"`
	Type    string `json:"type"` // string, int, float, bool, duration or time
	Default string `json:"default,omitempty"`
	// Required is true if the .dsl file gives no default.
	Required bool `json:"required,omitempty"`
	// IsLocal is true for a time without a zone. Only PartitionParams have it.
	IsLocal bool `json:"local,omitempty"`
	Pos     Pos  `json:"pos"`
}

// RunStarted is the name of the parameter that holds the current time for SQL queries.
const RunStarted = "run_started"

// DefaultsToNow reports whether the parameter's default is the time at which the parameters of a run are resolved.
func (p *Param) DefaultsToNow() bool {
	return p.Name == RunStarted && p.Type == "time" && p.Default == "" && !p.Required
}

// Pos is a position in a source file. Line and Col start at 1, and Col counts bytes. File is relative to the
// directory of the .dsl file.
type Pos struct {
	File string `json:"file,omitempty"`
	Line int    `json:"line,omitempty"`
	Col  int    `json:"col,omitempty"`
}

// Schema is a flat record type: a contract, a Go struct, or the output of a built-in step.
type Schema struct {
	Name     string  `json:"name"`
	Contract bool    `json:"contract,omitempty"` // the rules are enforced wherever @contract references the schema
	Digest   string  `json:"digest"`             // SHA-256 of the fields and rules, in order; recorded in lineage as the contract hash
	Doc      string  `json:"doc,omitempty"`
	GoType   string  `json:"go_type,omitempty"` // such as "example.com/flights/contracts.Flight"; empty for the output of a built-in step
	Fields   []Field `json:"fields"`
	Pos      Pos     `json:"pos,omitzero"`
	About    *About  `json:"about,omitempty"` // taken from the contract file, for the catalog
}

// Field is one column.
type Field struct {
	Name     string `json:"name"`              // the json tag, or else the Go name in snake_case
	GoName   string `json:"go_name,omitempty"` // name of the Go struct field
	Type     string `json:"type"`              // string int int8…int64 uint…uint64 float32 float64 bool time duration json []string… decimal(2) decimal(38,2)
	Nullable bool   `json:"nullable,omitempty"`
	Layout   string `json:"layout,omitempty"` // layout as defined by package time; empty means ISO 8601
	// Epoch is the unit of a timestamp written as a number since 1970: s, ms, us, ns, or auto, which infers the unit
	// from the number's magnitude.
	Epoch string `json:"epoch,omitempty"`
	// Stored describes how typed file formats store the values, if Type alone does not determine that. Examples are
	// "ns local", "uuid" and "list(int32)". See ParseStored.
	Stored string `json:"stored,omitempty"`
	// Default replaces a missing value. It is nil if there is no default.
	Default *string `json:"default,omitempty"`
	// Optional is true if the column may be absent from a file.
	Optional bool   `json:"optional,omitempty"`
	Rules    []Rule `json:"rules,omitempty"`
	PII      string `json:"pii,omitempty"`
	Mask     string `json:"mask,omitempty"`
	Doc      string `json:"doc,omitempty"`

	// TypedMembers is true for a JSON column whose members are typed in expressions, according to the column's
	// Shape. Otherwise the members are strings.
	TypedMembers bool `json:"typed_members,omitempty"`
	// AlwaysList is true for a JSON column in which the source wraps any non-list value in a one-element list.
	AlwaysList bool `json:"always_list,omitempty"`
	// NullElements is true for a list or JSON column whose elements can be null, NaN or infinite. NaN and infinities
	// are written as quoted strings. On a float column, it lets CSV and JSON hold NaN and infinities.
	NullElements bool `json:"null_elements,omitempty"`
}

// Rule is a contract rule on a field: required, min, max, pattern or enum.
type Rule struct {
	Name string   `json:"name"`
	Args []string `json:"args,omitempty"` // pattern: one RE2 expression; enum: the allowed values; min, max: one number, duration or RFC 3339 time
}

// BlockKind is the kind of a block, which is determined by its leading annotation.
type BlockKind string

// The block kinds.
const (
	KindSource  BlockKind = "source"
	KindStep    BlockKind = "step"
	KindSink    BlockKind = "sink"
	KindDLQ     BlockKind = "dlq"
	KindDiscard BlockKind = "discard"
	// KindAnnotations is an output that the compiler adds to a plan whose steps write annotations. It has no edges
	// and runs in the slices of those steps.
	KindAnnotations BlockKind = "annotations"
)

// StepKind identifies how a step is invoked. It determines the step's ports and the generated code.
type StepKind string

// The step kinds. Kinds that show a Go signature are functions in the user's package. The others are built in, as is
// a join without Func.
const (
	StepMap       StepKind = "map"     // func(In) (Out, error) or func(*In, *Out) error
	StepPred      StepKind = "pred"    // func(In) bool
	StepFlatMap   StepKind = "flatmap" // func(In, func(Out)) error
	StepBatch     StepKind = "batch"   // func([]In) ([]Out, error); with Pointers, func(*sdk.Batch[In], *sdk.Batch[Out]) error
	StepBytes     StepKind = "bytes"   // func(io.Reader, io.Writer) error
	StepKeyed     StepKind = "keyed"   // func(*State, In, func(Out)) error
	StepJoin      StepKind = "join"    // func(In, Right) (Out, error), or with *Right
	StepFilter    StepKind = "filter"  // filter(where=)
	StepSelect    StepKind = "select"  // select(fields=[…])
	StepDerive    StepKind = "derive"  // derive(x="expr", …)
	StepAggregate StepKind = "aggregate"
	StepSort      StepKind = "sort"     // sort(by=[…])
	StepLimit     StepKind = "limit"    // limit(n=)
	StepRename    StepKind = "rename"   // rename(new="old", …)
	StepDistinct  StepKind = "distinct" // distinct(key=[…]); compares entire rows if there is no key
	StepUnion     StepKind = "union"    // union of streams that have the same columns
	StepCast      StepKind = "cast"     // cast(x="int64", …)
	StepExplode   StepKind = "explode"  // explode(field=)
	StepSample    StepKind = "sample"   // sample(n=) or sample(fraction=)
	StepLLM       StepKind = "llm"      // an @llm block
	StepExec      StepKind = "exec"     // a Python step or an exec step
	// StepCountKeys implements a quality rule by counting rows. With one input, it counts the rows whose Key
	// duplicates the key of an earlier row. With two inputs, it counts the rows that have no match on the columns in
	// On. Keys that contain a null are ignored. No block reads the step's output.
	StepCountKeys StepKind = "count-keys"
	// StepConvert converts numeric columns to the types in its output schema without changing their values. The
	// compiler inserts it before a union or a join.
	StepConvert StepKind = "convert-numbers"
	// StepChanges turns the changelog of an incremental result into rows for a sink.
	StepChanges StepKind = "changes"
)

// Block is a node in the plan's graph.
type Block struct {
	Name  string    `json:"name"` // unique in the plan
	Kind  BlockKind `json:"kind"`
	Prose string    `json:"prose,omitempty"`
	Pos   Pos       `json:"pos"`

	URI      string `json:"uri,omitempty"`      // for a source, sink or dlq; may contain ${param}
	Format   string `json:"format,omitempty"`   // such as jsonl, csv or parquet; a sink can also write json, a single array
	Contract string `json:"contract,omitempty"` // schema whose rules are enforced on this block's output

	// Files lists the columns referenced in a sink's URI, in order of appearance. The sink writes one file per
	// combination of their values.
	Files []string `json:"files,omitempty"`
	// TableVersion is the version of its managed table that a source reads, or 0 for the latest. Appends is true if a sink keeps
	// the rows that its managed table has.
	TableVersion int  `json:"table_version,omitempty"`
	Appends      bool `json:"appends,omitempty"`
	// TableColumns holds the columns that the managed table of a source without a contract had at compile time.
	TableColumns []TableColumn `json:"table_columns,omitempty"`
	// Range holds the rows that a sink with mode=overwrite replaces, and to which it is limited. The pipeline needs no
	// other rows of a source that has one.
	Range *TimeRange `json:"range,omitempty"`
	// Connector is set if a connector reads or writes the URI.
	Connector *ConnectorInfo `json:"outside,omitempty"`
	// ReadOptions holds a source's file format options, or nil if it has none. A sink uses only Delimiter, Compression,
	// Sheet and Partitions.
	ReadOptions *ReadOptions `json:"reading,omitempty"`
	// Guessed is nil if the compiler assumed nothing about the rows of a source or sink.
	Guessed *Guesses `json:"guessed,omitempty"`
	// MaxRejected is the number of rows that a source may reject before the run fails. It is either a count or a
	// percentage of the rows read, such as "1%". If it is empty, the run fails only if all rows are rejected.
	MaxRejected string `json:"max_rejected,omitempty"`

	// OnError selects what happens to a rejected row: dlq, fail or skip. With dlq, DLQ is the name of the dlq block
	// that receives the row.
	OnError string `json:"on_error,omitempty"`
	DLQ     string `json:"dlq,omitempty"`

	Step *Step `json:"step,omitempty"`

	In     []string `json:"in,omitempty"`     // input schemas: the main stream, then the right side of a join
	Out    string   `json:"out,omitempty"`    // schema of the output stream
	Reason string   `json:"reason,omitempty"` // for a discard block

	Requires Requires `json:"requires,omitzero"`
	Affinity Affinity `json:"affinity,omitzero"`
	// Workers is the argument of @parallel in a batch plan without copies, or 0.
	Workers int `json:"workers,omitempty"`
	// Secrets lists the secrets that the block may read, sorted by path, variable and file.
	Secrets []Secret `json:"secrets,omitempty"`
	// Egress lists the addresses outside the cluster that a step may connect to, as sorted host:port strings.
	// They may contain ${param}.
	Egress []string `json:"egress,omitempty"`
	// Audiences lists, in sorted order, the audiences for which a Go step may request tokens. They may contain
	// ${param}.
	Audiences []string `json:"audiences,omitempty"`
	// Metrics is the endpoint at which the node scrapes the step's metrics, or nil if there is none.
	Metrics *Metrics `json:"metrics,omitempty"`

	// Annotates is set on a step that writes annotations.
	Annotates *Annotates `json:"annotates,omitempty"`
	// Quality lists the quality rules for the block's output.
	Quality []Quality `json:"quality,omitempty"`
	// Mask is true for a sink that masks its PII columns.
	Mask bool `json:"mask,omitempty"`
	// Flow is set if the block is part of an unbounded stream, and nil otherwise.
	Flow *Flow `json:"flow,omitempty"`
}

// MaxAudiences is the maximum length of Block.Audiences. It limits the number of tokens that one slice can ask the
// leader to sign.
const MaxAudiences = 8

// Secret references a secret of the herd and specifies how its value is delivered to a slice. A plan never contains
// the value. If neither Env nor File is set, the value is available only through (*sdk.Context).Secret.
type Secret struct {
	Path string `json:"path"`
	Env  string `json:"env,omitempty"`  // environment variable that receives the value
	File string `json:"file,omitempty"` // file in the slice's secrets directory that receives the value
	Auth bool   `json:"auth,omitempty"` // the value is passed only to the block's connector or language model
	Pos  Pos    `json:"pos,omitzero"`
}

// Step describes the operation that a step block runs.
type Step struct {
	Kind     StepKind `json:"kind"`
	Func     string   `json:"func,omitempty"`     // Go identifier in the pipeline's package
	GoPkg    string   `json:"go_pkg,omitempty"`   // import path of the pipeline's package
	Pointers bool     `json:"pointers,omitempty"` // func(*In, *Out) error; join: func(In, *Right) (Out, error)
	Context  bool     `json:"context,omitempty"`  // the function's first parameter is a *sdk.Context

	Where  string   `json:"where,omitempty"`  // filter, join: the condition; pivot: selects the rows that belong to no column. See Named for the syntax
	Fields []string `json:"fields,omitempty"` // select: the columns; explode: a single column; bytes: the key of each column
	Exprs  []Named  `json:"exprs,omitempty"`  // derive: field = expression; aggregate: field = call; rename: new = old; cast: field = itself; join: field = right-side field
	Key    []string `json:"key,omitempty"`    // aggregate, distinct, count-keys
	// KeyTypes makes a count-keys step compare values instead of their texts. It maps the positions of keys to SQL types.
	KeyTypes map[int]string `json:"key_types,omitempty"`

	With     string   `json:"with,omitempty"` // join: the right-side stream
	On       []JoinOn `json:"on,omitempty"`
	JoinKind string   `json:"join_kind,omitempty"` // inner, left, right, full, cross, semi or anti

	By []string `json:"by,omitempty"` // sort: fields, most significant first; a leading minus means descending
	N  int64    `json:"n,omitempty"`  // limit, sample: number of rows
	// Offset is the number of leading rows that a limit drops before it keeps N rows.
	Offset int64 `json:"offset,omitempty"`

	Fraction float64 `json:"fraction,omitempty"` // sample without N: greater than 0 and at most 1
	Seed     int64   `json:"seed,omitempty"`     // sample

	LLM      *LLM      `json:"llm,omitempty"`
	External *External `json:"external,omitempty"`

	// Row is the schema of the struct that a Go filter takes. It may omit columns of the stream.
	Row string `json:"row,omitempty"`
	// Blocking is true if the step must read all of its input before it emits a row. It is not set for kinds of step
	// that always block, so call IsBlocking instead of reading it.
	Blocking bool `json:"blocking,omitempty"`

	// Method is true if Func names a type with a Step method. Settings then holds the values for the type's fields,
	// as strings that may contain parameters.
	Method   bool    `json:"method,omitempty"`
	Settings []Named `json:"settings,omitempty"`
	Retry    *Retry  `json:"retry,omitempty"`

	Timed *Timed `json:"timed,omitempty"`
	// Refresh is how often a join on an unbounded stream reloads its right side. Zero means never.
	Refresh time.Duration `json:"refresh,omitempty"`
	// SpreadBy is the key= argument of @parallel. Rows with equal values in these columns go to the same copy, so
	// they stay in order.
	SpreadBy []string `json:"spread_by,omitempty"`

	// Outer is the outer= argument of an explode step: a row whose list is empty is kept, with a null element. The
	// field is set only if the list has NullElements. For any other list, the explode is outer if its output column
	// is nullable.
	Outer bool `json:"outer,omitempty"`
	// SQL is true for a step of a SQL query. Its expressions use SQL's null semantics, whatever Plan.Nulls says. If it is
	// a join, it matches empty strings, and drops unmatched rows instead of rejecting them.
	SQL bool `json:"sql,omitempty"`
	// Build is the side of a join that the compiler expects to be smaller. If it is empty, the engine decides from the
	// sizes of the files.
	Build BuildSide `json:"build,omitempty"`
	// AsOf makes a join keep only the closest match of each row. Where then starts with the inequality that defines it.
	AsOf bool `json:"as_of,omitempty"`
	// RowIfEmpty makes an aggregate without a key emit one row even if its input is empty.
	RowIfEmpty bool `json:"row_if_empty,omitempty"`
	// Subtotals lists the levels of an aggregate. A level has one digit for each key: 1 if it omits the key, else 0.
	Subtotals []string `json:"subtotals,omitempty"`
	// Formulas are the results that an aggregate computes from its keys and from Exprs. An entry of Exprs that only they
	// read is not in the output.
	Formulas []Named `json:"formulas,omitempty"`
	// MaxRank makes a window step drop the rows with a higher rank before it computes anything, unless it is 0.
	MaxRank int64 `json:"max_rank,omitempty"`
	// RankBy lets an aggregate of a query omit all but its first MaxRank rows in this order. It has the form of By.
	RankBy []string `json:"rank_by,omitempty"`
	// Span is the frame size of a window step's time-based moving aggregates: each result covers the rows that
	// precede the current row by less than Span.
	Span time.Duration `json:"span,omitempty"`
	// OrNull makes a StepConvert replace a value that does not fit the new type with null, instead of rejecting the
	// row.
	OrNull bool `json:"or_null,omitempty"`
}

// BuildSide names the input of a join whose keys are indexed first.
type BuildSide string

// The inputs of a join.
const (
	BuildLeft  BuildSide = "left"
	BuildRight BuildSide = "right"
)

// IsBlocking reports whether the step must read all of its input before it emits its first row.
func (s *Step) IsBlocking() bool {
	switch s.Kind {
	case StepAggregate, StepSort, StepLimit, StepDistinct, StepCountKeys:
		return true
	case StepSample:
		return s.N > 0
	}
	return s.Blocking
}

// Named is a field name together with the expression (in expr-lang syntax) that computes it.
//
// Expressions (Named.Expr, Step.Where, Edge.When) refer to the fields of one input row by name, and to run
// parameters as typed variables with a $ prefix, as in "mean_delay > $min_delay". All expressions of a derive step
// see the input row, never each other's results. In an aggregate step, Expr is a call of a function of
// pipeline/operator/aggregate, such as "mean(delay)". The output has the key fields in order, followed by the calls.
type Named struct {
	Name string `json:"name"`
	Expr string `json:"expr"`
	Type string `json:"type"` // type of the resulting field
}

// JoinOn is one equality condition of a join, between a field of the main stream and a field of the right side.
type JoinOn struct {
	Left  string `json:"left"`
	Right string `json:"right"`
}

// Edge carries a stream, or one port of a stream, from one block to another.
type Edge struct {
	ID   int    `json:"id"` // index in Plan.Edges
	From string `json:"from"`
	Port string `json:"port,omitempty"` // "" for the main output; otherwise rejected, late or unmatched
	To   string `json:"to"`
	// Input is the input of To that the edge feeds: 0 for the main stream, 1 for the right side of a join.
	Input int `json:"input,omitempty"`
	// When is the condition that selects rows for the consumer, or "" for all rows. If Otherwise is true, the edge
	// carries the rows that match no sibling edge's condition.
	When      string `json:"when,omitempty"`
	Otherwise bool   `json:"otherwise,omitempty"`
	Schema    string `json:"schema"` // schema of the rows on the edge; "" for rejected rows
	// Remote is true when From and To are in different slices.
	Remote bool `json:"remote,omitempty"`
	// Copy and ToCopy identify one of the edge's channels: they are the indexes of the copies of From's slice and of
	// To's slice. Only the results of Plan.Channels and the edges of a Pairwise plan have them.
	Copy   int `json:"copy,omitempty"`
	ToCopy int `json:"to_copy,omitempty"`
	// Spread determines which copies of To's slice receive a row.
	Spread Spread `json:"spread,omitempty"`
	// Partial is true if the producer's slice does part of the consumer's work. For an aggregate or distinct step,
	// the producer may pre-aggregate each batch and send groups instead of rows. For a sort step, it sends sorted
	// rows.
	Partial bool `json:"partial,omitempty"`
}

// Slice is a set of fused blocks that run in one process.
type Slice struct {
	Name     string   `json:"name"` // unique in the plan; a DNS label
	Blocks   []string `json:"blocks"`
	Requires Requires `json:"requires"`
	Affinity Affinity `json:"affinity,omitzero"`
	// Secrets lists the slice's secrets. Blocks with different secrets are not fused, so that no step can see
	// another step's secrets. Each block in the slice therefore uses either these secrets or none at all.
	Secrets []Secret `json:"secrets,omitempty"`
	Region  int      `json:"region"`
	// Publish is true for a slice that publishes the output of its only block, a sink with a connector. It runs
	// after all other slices have succeeded. In a streaming plan it may have several sinks (see Plan.SinkGroup).
	Publish bool `json:"publish,omitempty"`
	// List is true for a slice that lists the splits of its only block, a source with a connector. It runs before
	// the slices that read the source in parallel, so that they all use the same listing.
	List bool `json:"list,omitempty"`
	// Copies is the number of slices that run the same blocks, each on a share of the rows. It is 0 if only this
	// slice runs them. Copy is this slice's zero-based index among the copies.
	Copies int `json:"copies,omitempty"`
	Copy   int `json:"copy,omitempty"`
}

// Region is a set of slices connected by streaming edges. It is attempted and retried as a unit.
type Region struct {
	ID     int      `json:"id"` // index in Plan.Regions
	Slices []string `json:"slices"`
}

// Requires lists the resources that a slice needs on a node. Zero values select the defaults below.
type Requires struct {
	MilliCPU int64    `json:"milli_cpu,omitempty"`
	Memory   int64    `json:"memory,omitempty"`   // bytes
	Disk     int64    `json:"disk,omitempty"`     // bytes
	Labels   []string `json:"labels,omitempty"`   // "key=value" or "key"; the node must match all of them
	TimeSec  int64    `json:"time_sec,omitempty"` // time limit; 0 means no limit
	GPUs     int64    `json:"gpus,omitempty"`
	GPUType  string   `json:"gpu_type,omitempty"` // empty means any type
}

// Defaults for values that @requires does not set.
const (
	DefaultMilliCPU = 100
	DefaultMemory   = 64 << 20
)

// MinMemory is the minimum memory of a slice, in bytes. A Go program cannot start with less.
const MinMemory = 8 << 20

// MaxCopies is the maximum number of slices that can run one source or step.
const MaxCopies = 64

// MaxSliceFiles is the maximum number of sources, sinks and dead-letter files in one slice. Their file descriptors
// are passed to the process in a single message, and Linux allows at most this many descriptors per message
// (SCM_MAX_FD, unix(7)).
const MaxSliceFiles = 253

// Check returns an error for requirements that no node can meet, regardless of its size.
func (r Requires) Check() error {
	switch {
	case r.Memory != 0 && r.Memory < MinMemory:
		return fmt.Errorf("%d bytes is not enough memory: a slice needs at least %d", r.Memory, MinMemory)
	case r.MilliCPU < 0 || r.Disk < 0 || r.TimeSec < 0:
		return errors.New("CPU, disk and time cannot be negative")
	case r.GPUs < 0 || r.GPUs > MaxGPUs:
		return fmt.Errorf("a slice can have 0 to %d GPUs, not %d", MaxGPUs, r.GPUs)
	case r.GPUType != "" && (r.GPUs == 0 || !IsGPUType(r.GPUType)):
		return fmt.Errorf("GPU type %q must be a lower-case name and requires a count above 0", r.GPUType)
	}
	return nil
}

// MaxGPUs is the maximum number of GPUs for one slice.
const MaxGPUs = 64

// IsGPUType reports whether name is a valid GPU type, such as h100.
func IsGPUType(name string) bool {
	const first = "abcdefghijklmnopqrstuvwxyz0123456789"
	return name != "" && len(name) <= 32 && strings.Contains(first, name[:1]) && strings.Trim(name, first+"_.-") == ""
}

// Affinity holds the placement constraints of a slice. All of them are hard constraints.
type Affinity struct {
	Label        string   `json:"label,omitempty"`         // "key=value" or "key"
	ColocateWith []string `json:"colocate_with,omitempty"` // slices that must run on the same node
	Domain       string   `json:"domain,omitempty"`        // node label that must have the same value for all slices that specify it
	SpreadNode   bool     `json:"spread_node,omitempty"`   // the slice must not share a node with another slice of the run
}

// ColumnLineage lists the input fields that an output field is derived from. Unknown is true if the compiler could
// not determine the input fields from the step's code.
type ColumnLineage struct {
	Block   string      `json:"block"`
	Field   string      `json:"field"`
	From    []ColumnRef `json:"from,omitempty"`
	Unknown bool        `json:"unknown,omitempty"`
	// NotPII is true if the column's origin is unknown but its Go field has the tag pii:"none", which declares that
	// it holds no personal data.
	NotPII bool `json:"not_pii,omitempty"`
}

// ColumnRef identifies a field in a block's output.
type ColumnRef struct {
	Block string `json:"block"`
	Field string `json:"field"`
}

// Place returns the position as file:line:col, or "" if it has no file.
func (p Pos) Place() string {
	if p.File == "" {
		return ""
	}
	return fmt.Sprintf("%s:%d:%d", p.File, p.Line, p.Col)
}
