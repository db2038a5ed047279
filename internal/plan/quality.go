package plan

import (
	"fmt"
	"slices"
)

// The metrics of quality rules. The first five are those of the Open Data Contract Standard 3.1.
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
)

// MaxComparedRuns bounds Quality.Runs.
const MaxComparedRuns = 30

// The operators of quality rules, as that standard names them.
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
)

// Operators lists the operators of quality rules.
func Operators() []string {
	return []string{MustBe, MustNotBe, MustBeGreaterThan, MustBeGreaterOrEqualTo, MustBeLessThan, MustBeLessOrEqualTo, MustBeBetween, MustNotBeBetween}
}

// Limits returns how many numbers an operator takes.
func Limits(operator string) int {
	if operator == MustBeBetween || operator == MustNotBeBetween {
		return 2
	}
	return 1
}

// Quality is a rule about all rows that a block puts out.
type Quality struct {
	Name    string   `json:"name"` // unique in the block
	Metric  string   `json:"metric"`
	Columns []string `json:"columns,omitempty"`
	// Holds is a condition. The rule counts the rows for which it is false or cannot be evaluated.
	Holds string `json:"holds,omitempty"`
	// Keys are those of @quality from which Holds was made, such as validValues. The catalog exports them.
	Keys []Rule `json:"keys,omitempty"`
	// Counter is the step that the compiler has added for a rule that must remember rows.
	Counter string `json:"counter,omitempty"`
	// Runs is with how many earlier runs MetricChange compares.
	Runs int `json:"runs,omitempty"`

	Operator string    `json:"operator"`
	Limits   []float64 `json:"limits"`
	Unit     string    `json:"unit"`
	// Blocks is true if a run that breaks the rule publishes nothing.
	Blocks bool `json:"blocks,omitempty"`
	Pos    Pos  `json:"pos"`
}

// ReadsRows reports whether the engine measures the rule. The others follow from the counts of blocks.
func (q Quality) ReadsRows() bool { return q.Holds != "" || q.Metric == MetricFreshness }

// HasQuality reports whether the plan has a quality rule.
func (p *Plan) HasQuality() bool {
	return slices.ContainsFunc(p.Blocks, func(b Block) bool { return len(b.Quality) > 0 })
}

// CountsKeys reports whether the block is a step of the kind StepCountKeys.
func (b *Block) CountsKeys() bool { return b.Step != nil && b.Step.Kind == StepCountKeys }

// KeyOf returns the columns that a step of the kind StepCountKeys reads of an input.
func (s *Step) KeyOf(input int) []string {
	columns := slices.Clone(s.Key)
	for _, on := range s.On {
		columns = append(columns, [2]string{on.Left, on.Right}[input])
	}
	return columns
}

// validateKeys checks the inputs of a step that counts keys.
func (p *Plan) validateKeys(b *Block) error {
	if len(b.In) != 1+min(len(b.Step.On), 1) || len(b.Step.KeyOf(0)) == 0 {
		return fmt.Errorf("a step that counts keys needs one input and a key, or two inputs and a condition")
	}
	for i, schema := range b.In {
		for _, name := range b.Step.KeyOf(i) {
			if !slices.ContainsFunc(p.Schemas[schema].Fields, func(f Field) bool { return f.Name == name }) {
				return fmt.Errorf("schema %q lacks the key %q", schema, name)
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
			return fmt.Errorf("rule %q has no rows to judge", q.Name)
		case !slices.Contains(Operators(), q.Operator) || len(q.Limits) != Limits(q.Operator):
			return fmt.Errorf("rule %q has the operator %q with %d limits", q.Name, q.Operator, len(q.Limits))
		case q.Metric == MetricChange && (q.Runs < 1 || q.Runs > MaxComparedRuns):
			return fmt.Errorf("rule %q compares with %d runs", q.Name, q.Runs)
		case q.Counter != "" && p.Part == nil && p.Find(q.Counter) == nil:
			return fmt.Errorf("rule %q names an unknown block %q", q.Name, q.Counter)
		case q.Metric == MetricFreshness && !slices.ContainsFunc(p.Schemas[b.Out].Fields, func(f Field) bool {
			return f.Type == "time" && slices.Equal(q.Columns, []string{f.Name})
		}):
			return fmt.Errorf("rule %q needs one column of times", q.Name)
		}
	}
	return nil
}

func (f *form) quality(q *Quality) {
	for _, s := range []*string{&q.Name, &q.Metric, &q.Holds, &q.Counter, &q.Operator, &q.Unit} {
		f.str(s)
	}
	f.strs(&q.Columns)
	formList(f, &q.Keys, (*form).rule)
	formList(f, &q.Limits, (*form).float)
	f.int(&q.Runs)
	f.bool(&q.Blocks)
	f.pos(&q.Pos)
}
