package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/llmhost"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/llm/chat"
	"github.com/runink/runink/pipeline/llm/eval"
	"github.com/runink/runink/sdk"
)

type evalFlags struct {
	rows, scenario, step, budget string
	prompts, models              []string
	params                       map[string]string
}

func newLLMEvalCmd() *cobra.Command {
	var f evalFlags
	c := &cobra.Command{
		Use: "eval FILE.dsl --rows FILE", Short: "Evaluate prompts and models against labelled rows", Args: exactArgs(1, "one FILE.dsl"),
		Long: `Run a pipeline's @llm step on labelled rows, once for each combination of prompt and model. The evaluation
runs on this machine and uses the same providers and cache as a local run.

The rows are CSV or JSON lines. They must contain the step's input columns, and the expected value for at
least one column of its output contract. Only the input columns are sent to the model. A response is
correct if all expected columns match; a row without a usable response counts as wrong. Token counts and
cost include cached responses.`,
		Example: `  runink llm eval tickets.dsl --rows labelled.csv --prompt prompts/topic.md --prompt prompts/short.md
  runink llm eval tickets.dsl --rows labelled.csv --model local:small --model local:large -o json`,
		RunE: func(c *cobra.Command, args []string) error { return runEval(c, args[0], &f) },
	}
	fl := c.Flags()
	fl.StringVar(&f.rows, "rows", "", "`FILE` with labelled rows (.csv or .jsonl)")
	fl.StringArrayVar(&f.prompts, "prompt", nil, "prompt `FILE` (repeatable; default: the step's prompt)")
	fl.StringArrayVar(&f.models, "model", nil, "`PROVIDER:MODEL` to evaluate (repeatable; default: the step's model)")
	fl.StringVar(&f.budget, "budget", "", "budget for each combination of prompt and model, such as '1 USD' (default: the step's budget)")
	fl.StringVar(&f.step, "step", "", "@llm step to evaluate, if there is more than one")
	fl.StringVar(&f.scenario, "scenario", "", "scenario to use, if there is more than one")
	fl.StringToStringVar(&f.params, "param", nil, "pipeline parameter, as name=value")
	return withOutputFlag(c)
}

type evalVariant struct {
	Prompt string `json:"prompt"`
	Model  string `json:"model"`
	eval.Score
	task llm.Task
}

func runEval(c *cobra.Command, file string, f *evalFlags) error {
	if f.rows == "" {
		return badUsage(c, "--rows is required")
	}
	r, err := compileFile(c.Context(), c.ErrOrStderr(), file)
	if err != nil {
		return err
	}
	p, err := pickScenario(r, file, f.scenario)
	if err != nil {
		return err
	}
	b, err := pickLLMStep(p, f.step)
	if err != nil {
		return err
	}
	task, err := taskOf(c.Context(), p, b, f.params)
	if err != nil {
		return err
	}
	variants, err := f.variants(task, filepath.Join(filepath.Dir(file), b.Step.LLM.PromptFile))
	if err != nil {
		return err
	}
	rows, err := eval.Read(f.rows, &task, p.Schemas[b.Annotates.Reads].Fields)
	if err != nil {
		return err
	}
	for i := range variants {
		v := &variants[i]
		v.task.Block = v.Prompt + " with " + v.Model
		models := chat.New(llm.Setup{Note: noteTo(c.ErrOrStderr())})
		v.Score, err = eval.Run(c.Context(), models, v.task, rows)
		if err = errors.Join(err, models.Close()); err != nil {
			return errs.Wrap(v.task.Block, err)
		}
	}
	return emitJSON(c, variants, func(w io.Writer) {
		row(w, "PROMPT", "MODEL", "ACCURACY", "RIGHT", "WRONG", "FAILED", "INPUT TOKENS", "OUTPUT TOKENS", "COST")
		for _, v := range variants {
			row(w, v.Prompt, v.Model, fmt.Sprintf("%.1f%%", 100*v.Accuracy), v.Right, v.Wrong, v.Failed, v.InputTokens, v.OutputTokens, orDash(v.Cost))
		}
	})
}

func pickLLMStep(p *plan.Plan, name string) (*plan.Block, error) {
	var names []string
	for _, b := range p.Blocks {
		if b.UsesLLM() {
			names = append(names, b.Name)
		}
	}
	switch {
	case len(names) == 0:
		return nil, errs.E(errs.Invalid, "llm eval", "%s has no @llm step", p.Source).WithHint("specify a pipeline with an @llm step")
	case name == "" && len(names) == 1:
		return p.Find(names[0]), nil
	case !slices.Contains(names, name):
		return nil, errs.E(errs.Invalid, "llm eval", "specify one of these @llm steps: %s", strings.Join(names, ", ")).WithField("--step")
	}
	return p.Find(name), nil
}

// taskCatcher is an llm.Models that records the task instead of opening a model.
type taskCatcher struct{ task llm.Task }

var errTaskCaught = errors.New("task captured")

// Open implements llm.Models.
func (c *taskCatcher) Open(_ context.Context, t llm.Task) (llm.Step, error) {
	c.task = t
	return nil, errTaskCaught
}

// taskOf lets the engine build a step's task, so that responses are validated against the contract exactly as in a
// real run.
func taskOf(ctx context.Context, p *plan.Plan, b *plan.Block, params map[string]string) (llm.Task, error) {
	text, err := engine.Resolve(p, params)
	if err != nil {
		return llm.Task{}, err
	}
	env, err := engine.NewEnv(p, text, sdk.NewContext(ctx, nil, text, nil))
	if err != nil {
		return llm.Task{}, err
	}
	catcher := &taskCatcher{}
	env.Models = catcher
	if _, err = stock.Program().Bind(env, b.Name); errors.Is(err, errTaskCaught) {
		return catcher.task, nil
	}
	return llm.Task{}, errors.Join(err, errs.E(errs.Internal, "llm eval", "step %s has no task", b.Name))
}

// variants returns every combination of prompt and model. It validates all of them before any paid request is made.
func (f *evalFlags) variants(task llm.Task, stepPrompt string) (all []evalVariant, _ error) {
	const op = "llm eval"
	if f.budget != "" {
		if _, err := llmhost.ParseBudget(f.budget); err != nil {
			return nil, errs.E(errs.Invalid, op, "%w", err).WithField("--budget")
		}
		task.Budget = f.budget
	}
	prompts, models := f.prompts, f.models
	if len(prompts) == 0 {
		prompts = []string{stepPrompt}
	}
	if len(models) == 0 {
		models = []string{task.Provider + ":" + task.Model}
	}
	for _, file := range prompts {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, errs.E(errs.NotFound, op, "%w", err).WithField("--prompt")
		}
		task.Prompt = string(text)
		if err := llm.CheckPrompt(task.Prompt, task.Inputs); err != nil {
			return nil, errs.E(errs.Invalid, op, "%s:%w", file, err)
		}
		for _, model := range models {
			if task.Provider, task.Model, _ = strings.Cut(model, ":"); task.Provider == "" || task.Model == "" {
				return nil, errs.E(errs.Invalid, op, "%q is not PROVIDER:MODEL", model).WithField("--model")
			}
			all = append(all, evalVariant{Prompt: file, Model: model, task: task})
		}
	}
	return all, nil
}
