package plan

import (
	"fmt"
	"slices"
)

// The metrics of quality rules. The first five come from the Open Data Contract Standard (ODCS) 3.1.
const (
	MetricNull       = "nullValues"
	MetricMissing    = "missingValues"
	MetricInvalid    = "invalidValues"
	MetricDuplicate  = "duplicateValues"
	MetricRowCount   = "rowCount"
	MetricRange      = "range"
	MetricFreshness  = "freshness"
	MetricReference  = "reference"
	MetricExpression = "expression"
	MetricChange     = "rowCountChange"
	// MetricSQL has a Condition with SQL's null semantics, or a Counter that is a query with a MetricValue.
	MetricSQL = "sql"
	// MetricValue is not a rule of the user. It measures the float in a result of one row.
	MetricValue = "value"
)

// MaxComparedRuns is the maximum value of Quality.Runs.
const MaxComparedRuns = 30

// The operators of quality rules, named as in ODCS.
const (
	MustBe                 = "mustBe"
	MustNotBe              = "mustNotBe"
	MustBeGreaterThan      = "mustBeGreaterThan"
	MustBeGreaterOrEqualTo = "mustBeGreaterOrEqualTo"
	MustBeLessThan         = "mustBeLessThan"
	MustBeLessOrEqualTo    = "mustBeLessOrEqualTo"
	MustBeBetween          = "mustBeBetween"
	MustNotBeBetween       = "mustNotBeBetween"
)

// The units of measured values.
const (
	UnitRows    = "rows"
	UnitPercent = "percent"
	UnitSeconds = "seconds"
	UnitNumber  = "number"
)

// Operators returns all quality rule operators.
func Operators() []string {
	return []string{MustBe, MustNotBe, MustBeGreaterThan, MustBeGreaterOrEqualTo, MustBeLessThan, MustBeLessOrEqualTo, MustBeBetween, MustNotBeBetween}
}

// LimitCount returns the number of limit values that an operator takes.
func LimitCount(operator string) int {
	if operator == MustBeBetween || operator == MustNotBeBetween {
		return 2
	}
	return 1
}

// Quality is a data quality rule that applies to the entire output of a block.
type Quality struct {
	Name    string   `json:"name"` // unique in the block
	Metric  string   `json:"metric"`
	Columns []string `json:"columns,omitempty"`
	// Condition is a row condition. The rule counts the rows for which it is false or cannot be evaluated.
	Condition string `json:"holds,omitempty"`
	// Keys holds the @quality arguments that the row condition was built from, such as validValues. The catalog
	// exports them.
	Keys []Rule `json:"keys,omitempty"`
	// Counter is the name of the StepCountKeys step that the compiler added for this rule. It is set only if
	// measuring the rule requires the keys of earlier rows to be stored, or a query (see MetricSQL).
	Counter string `json:"counter,omitempty"`
	// Runs is the number of earlier runs that MetricChange compares against.
	Runs int `json:"runs,omitempty"`

	Operator string    `json:"operator"`
	Limits   []float64 `json:"limits"`
	Unit     string    `json:"unit"`
	// Blocking is true if a violation of the rule prevents the run from publishing any output.
	Blocking bool `json:"blocks,omitempty"`
	Pos      Pos  `json:"pos"`
}

// ReadsRows reports whether the engine has to inspect rows to measure the rule. Other rules are computed from the
// row counts of blocks.
func (q Quality) ReadsRows() bool {
	return q.Condition != "" || q.Metric == MetricFreshness || q.Metric == MetricValue
}

// HasQuality reports whether the plan has a quality rule.
func (p *Plan) HasQuality() bool {
	return slices.ContainsFunc(p.Blocks, func(b Block) bool { return len(b.Quality) > 0 })
}

// CountsKeys reports whether the block is a StepCountKeys step.
func (b *Block) CountsKeys() bool { return b.Step != nil && b.Step.Kind == StepCountKeys }

// KeyOf returns the key columns that a StepCountKeys step reads from the given input.
func (s *Step) KeyOf(input int) []string {
	columns := slices.Clone(s.Key)
	for _, on := range s.On {
		columns = append(columns, [2]string{on.Left, on.Right}[input])
	}
	return columns
}

// validateKeys checks the inputs of a StepCountKeys step.
func (p *Plan) validateKeys(b *Block) error {
	if len(b.In) != 1+min(len(b.Step.On), 1) || len(b.Step.KeyOf(0)) == 0 {
		return fmt.Errorf("a count-keys step requires one input and a key, or two inputs and a condition")
	}
	for i, schema := range b.In {
		for _, name := range b.Step.KeyOf(i) {
			if !slices.ContainsFunc(p.Schemas[schema].Fields, func(f Field) bool { return f.Name == name }) {
				return fmt.Errorf("schema %q has no key column %q", schema, name)
			}
		}
	}
	return nil
}

func (p *Plan) validateQuality(b *Block) error {
	if b.CountsKeys() {
		if err := p.validateKeys(b); err != nil {
			return err
		}
	}
	for _, q := range b.Quality {
		switch {
		case b.Out == "":
			return fmt.Errorf("rule %q is on a block that has no output", q.Name)
		case !slices.Contains(Operators(), q.Operator) || len(q.Limits) != LimitCount(q.Operator):
			return fmt.Errorf("rule %q has an invalid operator %q or number of limits (%d)", q.Name, q.Operator, len(q.Limits))
		case q.Metric == MetricChange && (q.Runs < 1 || q.Runs > MaxComparedRuns):
			return fmt.Errorf("rule %q has an invalid number of runs to compare (%d)", q.Name, q.Runs)
		case q.Counter != "" && p.Part == nil && p.Find(q.Counter) == nil:
			return fmt.Errorf("rule %q references unknown block %q", q.Name, q.Counter)
		case q.Metric == MetricFreshness && !slices.ContainsFunc(p.Schemas[b.Out].Fields, func(f Field) bool {
			return f.Type == "time" && slices.Equal(q.Columns, []string{f.Name})
		}):
			return fmt.Errorf("rule %q requires exactly one time column", q.Name)
		case q.Metric == MetricValue && !slices.EqualFunc(p.Schemas[b.Out].Fields, q.Columns, func(f Field, name string) bool {
			return f.Type == "float64" && f.Name == name
		}), q.Metric == MetricValue && len(q.Columns) != 1:
			return fmt.Errorf("rule %q requires exactly one float column", q.Name)
		}
	}
	return nil
}

func (f *partCodec) quality(q *Quality) {
	for _, s := range []*string{&q.Name, &q.Metric, &q.Condition, &q.Counter, &q.Operator, &q.Unit} {
		f.str(s)
	}
	f.strs(&q.Columns)
	codeList(f, &q.Keys, (*partCodec).rule)
	codeList(f, &q.Limits, (*partCodec).float)
	f.int(&q.Runs)
	f.bool(&q.Blocking)
	f.pos(&q.Pos)
}

// StatedRule is a quality rule on a dataset, expressed in the terms of @quality. Quality is its compiled form.
type StatedRule struct {
	Name, Metric string
	Columns      []string
	Keys         []Rule // the metric's arguments other than column=, such as validValues
	Operator     string
	Limits       []float64
	Unit         string
	Blocks       bool
	// Block is the source or step whose rows the rule checks.
	Block string
	// Upstream is true if the rule is checked upstream of the dataset, and the rows or values change between Block's
	// output and the dataset. The rule may then not hold for the dataset.
	Upstream bool
}
