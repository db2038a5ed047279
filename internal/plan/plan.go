// Package plan is the compiled form of a pipeline as plain data: what `runink build`
// writes as plan.json into a bundle and everyone after it reads.
//
// It owns the shape of plan.json and the invariants that Validate checks. It never
// executes anything, never reads a file by itself and imports nothing of ours, so the
// compiler, the scheduler, the agent and the in-slice runtime can all share it.
//
// A plan is a directed acyclic graph of blocks. A block is one head annotation of the
// .dsl (@source, @step, @sink, @dlq, @discard). Blocks are fused into slices (one
// process each); slices joined by edges between different slices form regions (the unit
// of attempt, epoch and retry).
package plan

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// Version is the newest version of plan.json that this code reads; a reader refuses a newer
// one. A plan has the oldest version whose readers run it as it is meant (Stamp), so that
// nodes of the release before run every pipeline that they understand.
//
//	1  the first release
//	2  sources say how their files are written, contracts what a missing value means; steps and
//	   formats beside those of version 1; language models, annotations, quality rules and masks
//	3  columns of unknown origin that are declared free of personal data; folders, more formats
//	   and nested values in sources; the nulls of SQL; more steps, kinds of join and functions; GPUs;
//	   windows, followed sources, and steps in several slices; programs for arm64
//	4  sources that say where their table is; sinks that leave partition columns out of their files; workbook sinks;
//	   lists with nulls, typed members of structs, conversions of numbers, aggregates of no rows; more functions
const Version = 4

// Plan is one compiled scenario.
type Plan struct {
	Version  int    `json:"version"`
	Name     string `json:"name"`    // file stem plus scenario slug where there are several
	Feature  string `json:"feature"` // prose of the Feature header, may be empty
	Scenario string `json:"scenario"`
	Herd     string `json:"herd"`
	Owner    string `json:"owner,omitempty"`
	Module   string `json:"module,omitempty"` // @module: a catalog layer such as "bronze"
	Source   string `json:"source"`           // base name of the .dsl

	// Nulls is NullsSQL where expressions follow the three-valued rules of SQL.
	Nulls string `json:"nulls,omitempty"`

	// Schedule is nil where the pipeline runs only when somebody runs it.
	Schedule *Schedule `json:"schedule,omitempty"`

	// Stream is nil where every source ends.
	Stream *Stream `json:"stream,omitempty"`

	// Native is true when the bundle carries its own binary; false when every step is
	// built in and the stock engine can serve it.
	Native bool `json:"native"`
	// Archs are the architectures of the bundle's programs; see RunsOn.
	Archs []string `json:"archs,omitempty"`

	// CodeDigest is "sha256:…" over the .dsl and the user's Go sources it binds.
	CodeDigest string `json:"code_digest,omitempty"`

	Params  []Param           `json:"params,omitempty"`
	Schemas map[string]Schema `json:"schemas"` // by schema name: "contracts.Flight", "flights.Located", "delays"
	Blocks  []Block           `json:"blocks"`  // topological order: references point upward
	Edges   []Edge            `json:"edges"`
	Slices  []Slice           `json:"slices"`
	Regions []Region          `json:"regions"`
	Columns []ColumnLineage   `json:"columns,omitempty"`

	// Part is set in a part of a plan, which only a slice's process reads; see Cut.
	Part *Part `json:"part,omitempty"`

	numbers map[string]int // of the blocks, by name; see Index
}

// NullsSQL is the value of Plan.Nulls.
const NullsSQL = "sql"

// Param is a run parameter, resolved at submission.
type Param struct {
	Name    string `json:"name"`
	Type    string `json:"type"` // string int float bool duration time
	Default string `json:"default,omitempty"`
	// Required is true when the .dsl gives no default.
	Required bool `json:"required,omitempty"`
	Pos      Pos  `json:"pos"`
}

// Pos is a place in a source file, 1-based; Col counts bytes. The file is relative to
// the .dsl's folder.
type Pos struct {
	File string `json:"file,omitempty"`
	Line int    `json:"line,omitempty"`
	Col  int    `json:"col,omitempty"`
}

// Schema is a flat record type: a contract, a Go struct, or the output of a built-in step.
type Schema struct {
	Name     string  `json:"name"`
	Contract bool    `json:"contract,omitempty"` // its rules are enforced where @contract names it
	Digest   string  `json:"digest"`             // sha256 over fields and rules, in order; the contract hash of lineage
	Doc      string  `json:"doc,omitempty"`
	GoType   string  `json:"go_type,omitempty"` // "example.com/flights/contracts.Flight", empty for built-in output
	Fields   []Field `json:"fields"`
	Pos      Pos     `json:"pos,omitzero"`
	About    *About  `json:"about,omitempty"` // from a contract's file, for the catalog
}

// Field is one column.
type Field struct {
	Name     string `json:"name"`              // json tag, else snake_case of the Go name
	GoName   string `json:"go_name,omitempty"` // field name of the Go struct
	Type     string `json:"type"`              // string int int8…int64 uint…uint64 float32 float64 bool time duration json []string… decimal(2) decimal(38,2)
	Nullable bool   `json:"nullable,omitempty"`
	Layout   string `json:"layout,omitempty"` // time layout as of package time; empty is ISO 8601
	// Epoch is the unit of a time that is a number since 1970: s, ms, us, ns, or auto, which
	// tells them apart by their size.
	Epoch string `json:"epoch,omitempty"`
	// Stored says how files with types hold the values, where Type does not: "ns local", "uuid", "list(int32)". See ParseStored.
	Stored string `json:"stored,omitempty"`
	// Default is what a missing value stands for; nil: nothing.
	Default *string `json:"default,omitempty"`
	// Optional is true where a file may lack the whole column.
	Optional bool   `json:"optional,omitempty"`
	Rules    []Rule `json:"rules,omitempty"`
	PII      string `json:"pii,omitempty"`
	Mask     string `json:"mask,omitempty"`
	Doc      string `json:"doc,omitempty"`

	// TypedMembers is true of JSON whose parts have the types of its Shape in expressions, and are not text.
	TypedMembers bool `json:"typed_members,omitempty"`
	// AlwaysList is true of JSON of which a source reads any other value as a list of that one.
	AlwaysList bool `json:"always_list,omitempty"`
	// NullElements is true of a list, or of JSON, whose elements can be null, and NaN or infinite, which are in quotes then.
	NullElements bool `json:"null_elements,omitempty"`
}

// Rule is one contract rule of a field: required, min, max, pattern, enum.
type Rule struct {
	Name string   `json:"name"`
	Args []string `json:"args,omitempty"` // pattern: one RE2; enum: the values; min, max: one number, duration or RFC 3339 time
}

// BlockKind names the head of a block.
type BlockKind string

// The heads of this version.
const (
	KindSource  BlockKind = "source"
	KindStep    BlockKind = "step"
	KindSink    BlockKind = "sink"
	KindDLQ     BlockKind = "dlq"
	KindDiscard BlockKind = "discard"
	// KindAnnotations is the output that the compiler adds to a plan whose steps annotate. It has no edges: it runs in
	// the slices of those steps.
	KindAnnotations BlockKind = "annotations"
)

// StepKind says how a step is called; it decides ports and code generation.
type StepKind string

// Step kinds. The first four are Go functions of the user's package, the rest built in, and so
// is a join without Func.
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
	StepDistinct  StepKind = "distinct" // distinct(key=[…]); no key: whole rows
	StepUnion     StepKind = "union"    // union, of streams with the same columns
	StepCast      StepKind = "cast"     // cast(x="int64", …)
	StepExplode   StepKind = "explode"  // explode(field=)
	StepSample    StepKind = "sample"   // sample(n=) or sample(fraction=)
	StepLLM       StepKind = "llm"      // the head @llm
	// StepCountKeys serves a quality rule. It counts as its output the rows whose Key an earlier row has or, with two inputs,
	// the rows that have no partner by On. It leaves out keys with a null, and nothing reads it.
	StepCountKeys StepKind = "count-keys"
	// StepConvert gives columns of numbers the types of its output without changing a value. The compiler puts it before a
	// union or a join.
	StepConvert StepKind = "convert-numbers"
)

// Block is one node of the graph.
type Block struct {
	Name  string    `json:"name"` // unique in the plan
	Kind  BlockKind `json:"kind"`
	Prose string    `json:"prose,omitempty"`
	Pos   Pos       `json:"pos"`

	URI      string `json:"uri,omitempty"`      // source, sink, dlq; may hold ${param}
	Format   string `json:"format,omitempty"`   // jsonl csv parquet; of a sink also json, an array
	Contract string `json:"contract,omitempty"` // schema whose rules are enforced on this block's output

	// Files are the columns that the URI of a sink names, in its order: it writes a file for each
	// value.
	Files []string `json:"files,omitempty"`
	// Outside is set where a connector reads or writes the URI.
	Outside *Outside `json:"outside,omitempty"`
	// Reading is what a source says about its file; nil: nothing. A sink has Delimiter,
	// Compression, Sheet and Partitions only.
	Reading *Reading `json:"reading,omitempty"`
	// MaxRejected ends a run in which a source rejected more rows: a number, or a share of
	// the rows read, as in "1%"; empty: any number, but not all.
	MaxRejected string `json:"max_rejected,omitempty"`

	// OnError is what a rejected row does: dlq, fail or skip. DLQ names the dlq block it
	// goes to when it is dlq.
	OnError string `json:"on_error,omitempty"`
	DLQ     string `json:"dlq,omitempty"`

	Step *Step `json:"step,omitempty"`

	In     []string `json:"in,omitempty"`     // schemas of the inputs: first the stream, then a join's right side
	Out    string   `json:"out,omitempty"`    // schema of the output stream
	Reason string   `json:"reason,omitempty"` // discard

	Requires Requires `json:"requires,omitzero"`
	Affinity Affinity `json:"affinity,omitzero"`
	// Secrets are what the block may read, sorted by path, variable and file.
	Secrets []Secret `json:"secrets,omitempty"`
	// Egress are the addresses outside the cluster that a Go step may connect to, host:port, sorted. They may hold
	// ${param}.
	Egress []string `json:"egress,omitempty"`
	// Audiences are the systems for which a Go step may ask for tokens, sorted. They may hold ${param}.
	Audiences []string `json:"audiences,omitempty"`
	// Metrics is where the node scrapes the step's program; nil: nowhere.
	Metrics *Metrics `json:"metrics,omitempty"`

	// Annotates is set on a step that writes annotations.
	Annotates *Annotates `json:"annotates,omitempty"`
	// Quality are the rules about the block's output.
	Quality []Quality `json:"quality,omitempty"`
	// Mask is true of a sink that masks its pii columns.
	Mask bool `json:"mask,omitempty"`
	// Flow is nil where the block's rows end.
	Flow *Flow `json:"flow,omitempty"`
}

// MaxAudiences bounds Block.Audiences, and so the tokens that one slice has the leader sign.
const MaxAudiences = 8

// Reading says how a source's file is written. What is empty is found out from the file.
type Reading struct {
	Delimiter string   `json:"delimiter,omitempty"` // csv: one byte
	NoHeader  bool     `json:"no_header,omitempty"` // csv: the columns are the contract's, in its order
	Encoding  string   `json:"encoding,omitempty"`  // such as windows-1252
	Null      []string `json:"null,omitempty"`      // texts that stand for a missing value
	// NullWords stand for a missing value in columns that are no text, as the file's beginning shows. In a
	// text they may be the country NA.
	NullWords   []string `json:"null_words,omitempty"`
	Decimal     string   `json:"decimal,omitempty"`     // csv: the decimal separator of numbers
	Thousands   string   `json:"thousands,omitempty"`   // csv: what groups the digits of numbers
	Compression string   `json:"compression,omitempty"` // gzip, zstd or none; of a source also bzip2, xz or zip
	// Inferred is true where a sample says which columns of a CSV file are numbers. A later 01234
	// is then no number: its zero would be lost.
	Inferred bool `json:"inferred,omitempty"`
	// Partitions is true where the names of folders, such as day=2024-05-01, give columns of the files below.
	// A sink then leaves those columns out of its files.
	Partitions bool `json:"partitions,omitempty"`

	// Bytes names the columns of a Parquet file whose bytes are no text, where the file does not say what they are.
	Bytes []string `json:"bytes,omitempty"`
	// Nested is true where a Parquet file has structs or maps, which the readers of version 2 refuse.
	Nested bool `json:"nested,omitempty"`
	// Unpack is true where files may be compressed with bzip2 or xz, or be ZIP archives.
	Unpack bool   `json:"unpack,omitempty"`
	Member string `json:"member,omitempty"` // the file in a ZIP archive
	// Form is the format of the file where that is converted to the block's while it is read: xlsx, xml or fixed.
	Form    string `json:"form,omitempty"`
	Sheet   string `json:"sheet,omitempty"`   // xlsx
	Element string `json:"element,omitempty"` // xml: the name of the elements that are rows
	Widths  []int  `json:"widths,omitempty"`  // fixed: of the columns, in characters

	TableOptions
}

// Said reports whether anything is not left to be found out.
func (r *Reading) Said() bool {
	return r.Inferred || r.NoHeader || r.Partitions || r.Delimiter+r.Encoding+r.Decimal+r.Thousands+r.Compression != "" || len(r.Null)+len(r.NullWords) > 0 || r.third() || !r.isZero()
}

// third reports whether it has a field of version 3.
func (r *Reading) third() bool { return len(r.Bytes) > 0 || r.Nested || r.Extra() }

// Extra reports whether reading takes code that not every engine has.
func (r *Reading) Extra() bool { return r.Unpack || r.Form != "" }

// How returns what the source says about its file.
func (b *Block) How() Reading {
	if b.Reading == nil {
		return Reading{}
	}
	return *b.Reading
}

// Secret names a secret of the herd and how a slice gets its value. A plan never holds a
// value. With neither Env nor File the value is there for (*sdk.Context).Secret only.
type Secret struct {
	Path string `json:"path"`
	Env  string `json:"env,omitempty"`  // the environment variable that carries it
	File string `json:"file,omitempty"` // the name of the file that holds it, in the slice's folder of secrets
	Auth bool   `json:"auth,omitempty"` // the block's connector or language model gets it, and nobody else
	Pos  Pos    `json:"pos,omitzero"`
}

// Step binds a step block to what it runs.
type Step struct {
	Kind     StepKind `json:"kind"`
	Func     string   `json:"func,omitempty"`     // Go identifier in the pipeline's package
	GoPkg    string   `json:"go_pkg,omitempty"`   // import path of the pipeline's package
	Pointers bool     `json:"pointers,omitempty"` // func(*In, *Out) error; join: func(In, *Right) (Out, error)
	Context  bool     `json:"context,omitempty"`  // takes a leading *sdk.Context

	Where  string   `json:"where,omitempty"`  // filter, join; pivot: the rows that are in no column; see Named for what an expression is
	Fields []string `json:"fields,omitempty"` // select; explode: one; bytes: the key of each column
	Exprs  []Named  `json:"exprs,omitempty"`  // derive: field = expression; aggregate: field = call; rename: new = old; cast: field = itself; join: field = that of the right side
	Key    []string `json:"key,omitempty"`    // aggregate, distinct, count-keys

	With     string   `json:"with,omitempty"` // join: stream of the right side
	On       []JoinOn `json:"on,omitempty"`
	JoinKind string   `json:"join_kind,omitempty"` // inner left right full cross semi anti

	By []string `json:"by,omitempty"` // sort: fields, the first decides first; a leading minus is descending
	N  int64    `json:"n,omitempty"`  // limit, sample: number of rows

	Fraction float64 `json:"fraction,omitempty"` // sample without N: above 0, at most 1
	Seed     int64   `json:"seed,omitempty"`     // sample

	LLM *LLM `json:"llm,omitempty"`

	// Row is the schema of the struct that a Go filter takes, which may lack columns of the stream.
	Row string `json:"row,omitempty"`
	// Blocking is true of a step that gathers and has no kind above.
	Blocking bool `json:"blocking,omitempty"`

	// Method says that Func is a type with the method Step. Settings have the texts for its fields, with parameters.
	Method   bool    `json:"method,omitempty"`
	Settings []Named `json:"settings,omitempty"`
	Retry    *Retry  `json:"retry,omitempty"`

	Timed *Timed `json:"timed,omitempty"`
	// Refresh is how often a join of endless rows reads its right side again; 0: never.
	Refresh time.Duration `json:"refresh,omitempty"`
	// SpreadBy is key= of @parallel: rows that are equal in these columns go to one copy, and so stay in order.
	SpreadBy []string `json:"spread_by,omitempty"`

	// Outer is outer= of an explode whose list has NullElements. Of other lists, a nullable output says it.
	Outer bool `json:"outer,omitempty"`
	// RowIfEmpty has an aggregate without a key put out a row even if it gets none.
	RowIfEmpty bool `json:"row_if_empty,omitempty"`
	// Span is how far back in its order the aggregates of a window look.
	Span time.Duration `json:"span,omitempty"`
	// OrNull has a StepConvert make a null of a value that the new type cannot hold, and not reject its row.
	OrNull bool `json:"or_null,omitempty"`
}

// Gathers reports whether the step must have seen every row before it puts out its first.
func (s *Step) Gathers() bool {
	switch s.Kind {
	case StepAggregate, StepSort, StepLimit, StepDistinct, StepCountKeys:
		return true
	case StepSample:
		return s.N > 0
	}
	return s.Blocking
}

// Named is a field name with the expression (expr-lang syntax) that makes it.
//
// Expressions (Named.Expr, Step.Where, Edge.When) see the fields of one input row by
// name, and the run's parameters as typed variables named $ + parameter, so
// "mean_delay > $min_delay". The expressions of one derive all see the input row, never
// each other's results. An aggregate's call is count(), or sum, mean, min, max of one
// field: "mean(delay)"; the output's fields are the keys in order, then the calls.
type Named struct {
	Name string `json:"name"`
	Expr string `json:"expr"`
	Type string `json:"type"` // type of the resulting field
}

// JoinOn is one equality of a join: a field of the stream and one of the right side.
type JoinOn struct {
	Left  string `json:"left"`
	Right string `json:"right"`
}

// Edge carries one stream, or one port of it, from a block to a block.
type Edge struct {
	ID   int    `json:"id"` // index in Plan.Edges
	From string `json:"from"`
	Port string `json:"port,omitempty"` // "" the output; else rejected, late, unmatched
	To   string `json:"to"`
	// Input is the index of To's input this edge feeds: 0 the stream, 1 a join's right side.
	Input int `json:"input,omitempty"`
	// When is the condition of the reader, "" for all rows; Otherwise takes the rows no
	// sibling's condition took.
	When      string `json:"when,omitempty"`
	Otherwise bool   `json:"otherwise,omitempty"`
	Schema    string `json:"schema"` // what travels; "" for rejected rows
	// Remote is true when From and To are in different slices.
	Remote bool `json:"remote,omitempty"`
	// Copy says which copy of From's slice the edge leaves; see Slice.Copies.
	Copy int `json:"copy,omitempty"`
	// ToCopy says which copy of To's slice it enters, and Spread which rows go there.
	ToCopy int    `json:"to_copy,omitempty"`
	Spread Spread `json:"spread,omitempty"`
	// Partial says that From's slice does a part of To's work. To an aggregate or distinct it may send the groups of a
	// batch in place of its rows, and to a sort it sends sorted rows.
	Partial bool `json:"partial,omitempty"`
}

// Slice is a set of fused blocks that run in one process.
type Slice struct {
	Name     string   `json:"name"` // unique in the plan; a DNS label
	Blocks   []string `json:"blocks"`
	Requires Requires `json:"requires"`
	Affinity Affinity `json:"affinity,omitzero"`
	// Secrets are the same for every block of the slice that has any: blocks with different
	// ones are not fused, so that no step sees what another was given.
	Secrets []Secret `json:"secrets,omitempty"`
	Region  int      `json:"region"`
	// Publish is true of a slice that makes the output of its one block, a sink with a connector, visible. It
	// runs when all other slices have ended well.
	Publish bool `json:"publish,omitempty"`
	// List is true of a slice that lists what there is to read of its one block, a source with a connector. It runs
	// before the slices that read it together, so that all of them share one list.
	List bool `json:"list,omitempty"`
	// Copies is the number of slices with the same blocks, 0 for one: each takes a part of the rows. Copy is
	// the number of this one, from 0.
	Copies int `json:"copies,omitempty"`
	Copy   int `json:"copy,omitempty"`
}

// Region is the unit of attempt: slices joined by streaming edges.
type Region struct {
	ID     int      `json:"id"` // index in Plan.Regions
	Slices []string `json:"slices"`
}

// Requires is what a slice needs of a node. Zero values mean the defaults below.
type Requires struct {
	MilliCPU int64    `json:"milli_cpu,omitempty"`
	Memory   int64    `json:"memory,omitempty"`   // bytes
	Disk     int64    `json:"disk,omitempty"`     // bytes
	Labels   []string `json:"labels,omitempty"`   // "key=value" or "key", all must hold
	TimeSec  int64    `json:"time_sec,omitempty"` // time limit; 0 none
	GPUs     int64    `json:"gpus,omitempty"`
	GPUType  string   `json:"gpu_type,omitempty"` // empty: any
}

// Defaults where @requires is silent.
const (
	DefaultMilliCPU = 100
	DefaultMemory   = 64 << 20
)

// MinMemory is the least memory of a slice, in bytes: a Go program does not start with less.
const MinMemory = 8 << 20

// MaxCopies is how many slices can run one source or step.
const MaxCopies = 64

// MaxSliceFiles is how many sources, sinks and dead letters one slice can have: their files are
// handed to its process in one message, and Linux passes no more with it (SCM_MAX_FD, unix(7)).
const MaxSliceFiles = 253

// Check reports demands that no node can meet, whatever its size.
func (r Requires) Check() error {
	switch {
	case r.Memory != 0 && r.Memory < MinMemory:
		return fmt.Errorf("%d bytes are too few: a slice needs at least %d", r.Memory, MinMemory)
	case r.MilliCPU < 0 || r.Disk < 0 || r.TimeSec < 0:
		return errors.New("processors, disk and time cannot be negative")
	case r.GPUs < 0 || r.GPUs > MaxGPUs:
		return fmt.Errorf("a slice can have 0 to %d GPUs, not %d", MaxGPUs, r.GPUs)
	case r.GPUType != "" && (r.GPUs == 0 || !IsGPUType(r.GPUType)):
		return fmt.Errorf("%q is not a type of GPU in lower case with a count above 0", r.GPUType)
	}
	return nil
}

// MaxGPUs is how many GPUs one slice can have.
const MaxGPUs = 64

// IsGPUType reports whether a name such as h100 can be the type of a GPU.
func IsGPUType(name string) bool {
	const first = "abcdefghijklmnopqrstuvwxyz0123456789"
	return name != "" && len(name) <= 32 && strings.Contains(first, name[:1]) && strings.Trim(name, first+"_.-") == ""
}

// Affinity is where a slice wants to be. All parts are hard constraints.
type Affinity struct {
	Label        string   `json:"label,omitempty"`         // "key=value" or "key"
	ColocateWith []string `json:"colocate_with,omitempty"` // slices that must share its node
	Domain       string   `json:"domain,omitempty"`        // node label whose value all slices naming it share
	SpreadNode   bool     `json:"spread_node,omitempty"`   // shares no node with another slice of the run
}

// ColumnLineage says which input fields an output field is made of. Unknown is true
// where the code could not be read for it.
type ColumnLineage struct {
	Block   string      `json:"block"`
	Field   string      `json:"field"`
	From    []ColumnRef `json:"from,omitempty"`
	Unknown bool        `json:"unknown,omitempty"`
	// NotPII is true of a column of unknown origin whose Go field has the tag pii:"none".
	NotPII bool `json:"not_pii,omitempty"`
}

// ColumnRef is a field of another block's output.
type ColumnRef struct {
	Block string `json:"block"`
	Field string `json:"field"`
}
