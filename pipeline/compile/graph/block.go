package graph

import (
	"cmp"
	"fmt"
	"go/types"
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/sdk/connector"
)

// Block is a block that is being compiled.
type Block struct {
	plan.Block
	UsesGPUs     bool      // the @requires of the block or its section requests GPUs
	System       string    // from the same annotations
	PackagesArg  *lang.Arg // likewise; nil if they have no packages=
	AST          *lang.Block
	Index        int // position in the file, counted in blocks
	NamedByURI   bool
	OwnPlacement bool // has its own placement constraints, such as @requires or @affinity

	Parallelism

	AttachedTo *Block // for an attached @dlq, the block that it is attached to

	// Query is set for the blocks that a SQL step is translated into. It is the last of them, which has the step's name.
	// For the block that computes the keys of another step, it is that step.
	Query *Block
	// Estimate returns the number of rows that the optimizer expects from such a block. It may read files.
	Estimate func() float64
	// Excluding lists the parts and tables of a query whose rows remove rows from its result, as in NOT IN.
	Excluding []*Block
	// Starred names the streams whose columns all reach the result of a query, through *.
	Starred []string
	// Loop is set for the end of a recursive query. It lists the blocks that run in each iteration.
	Loop []*Block
	// MeasuresRule is true for the query of a quality rule.
	MeasuresRule bool

	Inputs      []*Stream // the streams that form its main input, in order
	Right       *Stream   // a join's second input
	WhenPos     lang.Value
	When        string
	IsOtherwise bool // has when="otherwise"

	InSchema, RightSchema, OutSchema *Schema
	Output                           *Stream // its output; nil if it has none
	Failures                         []Failure
	SinkMayReject                    bool     // sink: the external system may reject rows
	RareRejections                   []string // kinds of rejection that the pipeline is not required to handle
	SourceWarnings                   []string // source: warnings about its files
	Binding                          *Binding
	Window                           *Window
	WritesFiles                      bool             // sink: its connector writes files
	Gathers                          bool             // sink: see connector.Facts
	FromFields                       map[string][]Ref // lineage of the output fields; a missing entry means unknown

	EstimatedRows      float64             // source: 0 if unknown
	Sample             *connect.KeptSample // source: nil unless a batch query may need its statistics
	BadOptions         bool                // source: an option is invalid and has been reported, so its files would be misread
	NumericTextColumns []string            // source without a contract: text columns whose sampled values are all numbers
	FallbackColumns    []string            // source without a contract: see infer.Table.FallbackColumns
	// DescribedColumns lists the columns of a source without a contract that its connector has reported.
	// DeclaredColumns omits the GuessedColumns from them.
	DescribedColumns, DeclaredColumns []string
	// UnreadableColumns lists the columns of its files that a source without a contract cannot read.
	UnreadableColumns []string
	// Guesses holds, by column, what the nested types of a source owe to its sampled values.
	Guesses map[string]logical.Guess
	// SampledShapes is the result of infer.Table.SampledShapes for a source without a contract.
	SampledShapes map[string]string
	// OrderedFallbacks lists the FallbackColumns and NumericTextColumns whose use by some block needs their type.
	OrderedFallbacks []string
	// Reopens names the source whose file this source of a query reads again. Both must get the same columns.
	Reopens     string
	inputShapes map[string]string // caches InputShape, because every step asks about all of its columns

	Operation       string            // CDC source: name of the column whose value is insert, update or delete
	Releases        bool              // followed source: its connector implements connector.Releaser
	ParsesText      bool              // sink: the external system converts text values to its own column types
	TakesTimeRanges bool              // see connector.Facts.TimeRanges
	SinkGroup       string            // sink: see connector.Facts
	GuessedColumns  []string          // source: columns whose types were inferred from their current values
	NestedColumns   []string          // source: JSON and list columns that are arrays or records in their database
	UnwidenedFields []plan.Field      // source: its columns before a Widening, if it has one
	Declared        map[string]string // source: native type of each column that is carried as text or JSON
	MustNotReject   bool              // a rejected row fails the run, although unmatched and late rows have their destinations

	Feed Feed

	JumpArg *lang.Arg // source: the jump= that one of its windows states

	TextChecks   []connector.TextCheck // source: see connector.Usage
	SortKeys     []string              // step: columns that the compiler has added to compare, and that its readers must not see
	RightKeys    []lang.Arg            // join: see byvalue.Step
	RestoredKeys map[string]string     // aggregate: see byvalue.Step

	AnswerSchema    *Schema            // @llm or external step: its output contract
	RowSchema       *Schema            // see plan.Step.Row
	AnnotatedSchema *Schema            // see plan.Annotates.Reads
	ContractRules   []*lang.Annotation // quality rules from its contracts
	IsCounter       bool               // was added by the compiler for a quality rule
	PortAt          lang.Value         // port step: the first reader's reference to the port

	// IsTable is connector.Facts.Tabular. Listing is the table's listing, if the compiler needed its columns.
	IsTable bool
	Listing *connector.Listing

	// Defined is the view or external table that a @source names. AST then has its definition.
	Defined string
	// PartitionColumn is set for a source without a contract, if its managed table is partitioned.
	PartitionColumn string
}

// Feed holds the connector.Facts of the same names, which determine how changes are read.
type Feed struct {
	Keyed, Truncates bool
	Log, Login       string
}

// Stream is the output of a source or step.
type Stream struct {
	Block   *Block
	Port    string  // set only for the input of a port step
	Schema  *Schema // nil if it could not be determined, which suppresses further errors about the stream
	Readers []*Block
}

// IsChangelog reports whether the stream has retractions.
func (st *Stream) IsChangelog() bool { return st.Block.IsChangelog() && st.Port == "" }

// Failure is a way for rows to leave a block other than through its main output.
type Failure struct {
	Port  string   // "rejected", "unmatched" or "late"
	Kinds []string // decode, encode, contract, step, unmatched
}

// Ref identifies a field in a block's output.
type Ref struct{ Block, Field string }

// Parallelism describes how many slices run a block.
type Parallelism struct {
	Copies int  // 0 means one slice
	Single bool // must not be fused into the copies of its input block

	// The remaining fields apply to a step whose @parallel is greater than 1.
	ParallelAt     *Span
	Scales         bool // autoscaling: Copies is the maximum, and a run may use fewer
	Broadcast      bool // each copy of a join receives the entire right side
	InheritsCopies bool // runs in the copies of its input block, so its input is not redistributed

	PartialStep *Block // the upstream parallel step whose partial results this step merges

	// WorkersAt replaces all other fields if the block's @parallel means plan.Block.Workers.
	WorkersAt *Span
}

// ParallelPos returns the position of the block's @parallel, which must be greater than 1.
func (p *Parallelism) ParallelPos() plan.Pos { return cmp.Or(p.ParallelAt, p.WorkersAt).Pos }

// Window is the parsed @window annotation of a step.
type Window struct {
	plan.Timed
	AST         *lang.Annotation
	Idle, Ahead time.Duration
	Jump        *time.Duration // nil without jump=, and 0 for no limit
}

// Binding is a Go function bound to a step.
type Binding struct {
	Step     plan.Step
	In       *Schema
	Right    *Schema
	Out      *Schema // nil if the output is the same as the input
	CanFail  bool
	Func     *types.Func
	Receiver *types.Struct // set if the step is a method
	HasOpen  bool          // the receiver has an Open method

	// The signature determines the remaining fields.
	Properties   operator.Properties
	IsPredicate  bool // the function only decides whether a row is kept
	IsByteStream bool // the function reads and writes encoded rows, so it has no row types
	HasState     bool // the function keeps state for each key
}

// Span is the position and width of an annotation in the .dsl file.
type Span struct {
	Pos   plan.Pos
	Width int
}

// Width returns the width of the block's head, for diagnostics at b.Pos.
func (b *Block) Width() int { return b.AST.Head.Width() }

// Start implements lang.Spanned.
func (b *Block) Start() plan.Pos { return b.Pos }

// NewHelperStep returns a step that does part of b's work. The step is named b.Name + "." + suffix, and diagnostics
// about it point to b. The caller must connect the step and add it to the graph.
func (b *Block) NewHelperStep(suffix, prose string) *Block {
	h := &Block{AST: b.AST, Index: b.Index, FromFields: map[string][]Ref{}}
	h.Name, h.Kind, h.Pos, h.Prose = b.Name+"."+suffix, plan.KindStep, b.Pos, prose
	return h
}

// IsMalformed reports whether the block's head failed to parse or is missing its required argument. That error has
// already been reported, and callers use this to suppress follow-on errors.
func (b *Block) IsMalformed() bool {
	return b.AST.Head.Broken() || b.AST.Head.Positional(0) == nil
}

// IsUnbound reports whether the block is a Go step whose function could not be resolved. The compiler then does not
// know whether the step can reject rows. The cause has already been reported.
func (b *Block) IsUnbound() bool {
	fn := b.AST.Head.Positional(0)
	return b.Kind == plan.KindStep && b.Binding == nil && fn != nil && IsGoName(fn.Value.Text) && !b.IsLLM()
}

// IsLLM reports whether the block is an @llm step.
func (b *Block) IsLLM() bool { return b.AST.Head.Name == "llm" }

// IsExternal reports whether the block is a Python step or an exec step, even before the step is resolved.
func (b *Block) IsExternal() bool {
	if b.Step != nil { // Helper steps share the syntax of their block.
		return b.Block.IsExternal()
	}
	f := b.AST.Head.Positional(0)
	return b.AST.Head.Name == "step" && f != nil && IsExternalName(f.Value.Text)
}

// IsBuiltin reports whether the engine implements the step, that is, whether the step is not written in Go.
func (b *Block) IsBuiltin() bool {
	f := b.AST.Head.Positional(0)
	return f != nil && f.Value.Text != "" && !IsGoName(f.Value.Text)
}

// IsQueryPart reports whether the block computes an intermediate result of a SQL step.
func (b *Block) IsQueryPart() bool { return b.Query != nil && b.Query != b }

// HasPort reports whether rows can leave the block through the given port.
func (b *Block) HasPort(port string) bool {
	return slices.ContainsFunc(b.Failures, func(f Failure) bool { return f.Port == port })
}

// DivertsRows reports whether the block has unmatched or late rows. They are valid, but on_error=fail applies to them too.
func (b *Block) DivertsRows() bool {
	return slices.ContainsFunc(b.Failures, func(f Failure) bool { return f.Port != "rejected" })
}

// IsPort reports whether the block is the pass-through step for another block's rejected, unmatched or late rows.
func (b *Block) IsPort() bool { return b.PortAt.Text != "" }

// UserBlock returns the corresponding block in the .dsl file. For an auxiliary step, such as a conversion, this is
// the step's input block. Otherwise it is b.
func (b *Block) UserBlock() *Block {
	if b.Properties().Auxiliary {
		return b.Inputs[0].Block
	}
	return b
}

// IsKeyed reports whether all rows with the same key must go to the same copy of a step.
func (b *Block) IsKeyed() bool {
	if b.Right != nil {
		return !b.Broadcast && len(b.Step.On) > 0
	}
	return len(b.Step.Key) > 0 || b.Properties().KeyIsRow
}

// Upserts reports whether the block is a sink with mode=upsert.
func (b *Block) Upserts() bool {
	return b.Kind == plan.KindSink && b.Connector != nil && b.Connector.Options["mode"] == "upsert"
}

// GetsContext reports whether a Go step receives the *sdk.Context, either with each row or in Open.
func (b *Block) GetsContext() bool {
	return b.Step.Context || b.Binding != nil && b.Binding.HasOpen
}

// Upstream returns the streams that a block reads, omitting those whose schema is unknown.
func (b *Block) Upstream() []*Stream {
	return slices.DeleteFunc(append(slices.Clone(b.Inputs), b.Right), func(st *Stream) bool { return SchemaOf(st) == nil })
}

// SchemaOf returns the schema of st, or nil if st is nil.
func SchemaOf(st *Stream) *Schema {
	if st == nil {
		return nil
	}
	return st.Schema
}

// CompareSecrets orders secrets by all fields except the source position.
func CompareSecrets(a, b plan.Secret) int {
	return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Env, b.Env), cmp.Compare(a.File, b.File), cmp.Compare(fmt.Sprint(a.Auth), fmt.Sprint(b.Auth)))
}

// IsLocalTable reports whether a source is a table on this machine. Only a local run can read it, and all blocks of such
// a run get the same snapshot.
func (b *Block) IsLocalTable() bool {
	return b.Listing != nil && len(b.Listing.Splits) > 0 && b.Listing.Splits[0].File.Local
}
