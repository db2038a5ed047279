package migrate

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Releases up to 0.5 stored no plan with a checkpoint. If the current compiler cannot resume from such a checkpoint, release 0.5
// must compile the pipeline once more, and the checkpoint adopts that plan.
//
// State cannot be matched to a new plan by position. A checkpoint of release 0.4 has no digest of its source, and an
// incremental step has the same position and types for sum(a) as for sum(b). Nor do equal types prove that two compilers
// give a stored value the same meaning.

// OldProgram is the name under which the steps of PlanRequired call the CLI of release 0.5.
const OldProgram = "runink-0.5"

// AdoptFlag is the flag of `runink run` that takes the old plan.
const AdoptFlag = "adopt-plan"

// Commands describes a run in words that are quoted for a shell.
type Commands struct {
	Plan []string // the arguments with which `runink plan` compiles the pipeline as the run would
	Run  []string // the arguments of `runink run`
}

// PlanRequired returns the error for a checkpoint that cannot resume without its plan. problem says why not.
func PlanRequired(pipeline, problem string, c Commands) error {
	file := pipeline + ".plan.json"
	return errs.E(errs.Invalid, "resume "+pipeline, "an earlier release did not record how it compiled the pipeline, and %s", problem).
		WithHint("the checkpoint has not been modified. Install release 0.5 as %s, and run these commands once, with the unchanged source:\n"+
			"    %s plan --output json %s > %s\n"+
			"    runink run --%s %s %s\n"+
			"  or start from scratch with --reread. See docs/operate/upgrade.md",
			OldProgram, OldProgram, strings.Join(c.Plan, " "), file, AdoptFlag, file, strings.Join(c.Run, " "))
}

// WhyNotResume returns the reason why the new plan p cannot continue from an old checkpoint, or "" if it can. changes
// compares the two.
func WhyNotResume(p *plan.Plan, changes []checkpoint.Change) string {
	holdsValues := false
	for _, c := range changes {
		if c.State == checkpoint.Lost && c.Reason != checkpoint.ColumnRemoved {
			return fmt.Sprintf("a new plan would lose the state of %s", c.Block)
		}
		if b := p.Find(c.Block); b != nil && b.Step != nil && c.State == checkpoint.Kept {
			holdsValues = true
		}
	}
	if i := slices.IndexFunc(p.Blocks, usesTypedValues); holdsValues && i >= 0 {
		return fmt.Sprintf("step %s may now compute other values than those in the state", p.Blocks[i].Name)
	}
	return ""
}

// usesTypedValues reports whether a step computes a column from the type of a value where language 0.4 used its text, as
// string() of a date does. The column keeps its type, so a stored key would silently stop matching.
func usesTypedValues(b plan.Block) bool {
	return b.Step != nil && slices.ContainsFunc(b.Step.Exprs, func(e plan.Named) bool { return strings.Contains(e.Expr, "sql_by_value(") })
}

const opAdopt = "adopt plan"

// ReadPlan returns the plan of a streaming pipeline from a file with the output of `runink plan --output json`.
//
// Errors: Invalid.
func ReadPlan(file, pipeline string) (*plan.Plan, error) {
	invalid := func(format string, args ...any) error {
		return errs.E(errs.Invalid, opAdopt, format, args...).WithField("--"+AdoptFlag).
			WithHint("specify the output of `%s plan --output json` for this pipeline", OldProgram)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, invalid("%w", err)
	}
	var plans []*plan.Plan
	if err := json.Unmarshal(text, &plans); err != nil {
		return nil, invalid("%s is not a list of plans: %w", file, err)
	}
	i := slices.IndexFunc(plans, func(p *plan.Plan) bool { return p != nil && p.Name == pipeline && p.Stream != nil })
	if i < 0 {
		return nil, invalid("%s has no plan of the streaming pipeline %s", file, pipeline)
	}
	if err := plans[i].Validate(); err != nil {
		return nil, invalid("%s: %w", file, err)
	}
	plans[i].Index()
	return Plan(plans[i])
}

// CheckAdoption refuses a plan unless it has exactly the state of the checkpoint. changes compares the two.
//
// Errors: Invalid.
func CheckAdoption(changes []checkpoint.Change) error {
	for _, c := range changes {
		if c.State != checkpoint.Kept {
			return errs.E(errs.Invalid, opAdopt, "this plan did not write the checkpoint: the state of %s would be %s", c.Block, c.State).WithField("--" + AdoptFlag).
				WithHint("the checkpoint has not been modified; restore the source and the parameters of the last run, and create the plan again")
		}
	}
	return nil
}
