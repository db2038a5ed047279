package paths

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/runink/runink/pipeline/local"
)

// pythonInput is a Python step that saves the batch that it receives.
var pythonInput = &store{
	name: "python", tier: long, substitutes: arrowSubstitutes, fits: fitsPython,
	sink: func(e *env, _ *dataType) (string, error) {
		step, err := e.pythonStep("save", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: w, properties: [{name: w, logicalType: integer}]}]}")
		return step + "\n\n" + sqlBlock("ids", "SELECT w FROM save") + "\n\n" + fileSink("saved.csv"), err
	},
	read: pyarrow.reader("saved.arrows"),
}

// pythonStep returns a block that calls a function of peers/steps.py.
func (e *env) pythonStep(function, contract string) (string, error) {
	script, err := os.ReadFile("peers/steps.py")
	if err != nil {
		return "", err
	}
	block := fmt.Sprintf(`@step("steps.py:%s", input=[id, v], output="w.odcs.yaml", processes=1, python=%q)`, function, pyarrow.interpreter(e))
	return block, errors.Join(e.writeFile("steps.py", string(script)), e.writeFile("w.odcs.yaml", contract))
}

// inferContract returns the contract that a user would generate for some columns of the input.
func (e *env) inferContract(columns string, flags ...string) (string, error) {
	if _, err := e.db.Query("COPY (SELECT " + columns + " FROM 'in.parquet') TO 'row.parquet'"); err != nil {
		return "", err
	}
	contract, err := e.command(e.t.Context(), append([]string{"contract", "infer", "row.parquet"}, flags...)...)
	if err != nil {
		return "", faultf(refused, "%v", err)
	}
	return contract, nil
}

var (
	throughPython        = pythonRoute("Python step", "echo")
	throughPythonObjects = pythonRoute("Python objects", "objects")
)

func pythonRoute(name, function string) *route {
	return &route{name: name, tier: long, reads: isParquet, writes: isFile, limits: finiteTimes, run: func(e *env, j job) error {
		blocks, err := j.writeInput(e, "input")
		if err != nil {
			return err
		}
		contract, err := e.inferContract("v AS w", "--odcs")
		if err != nil {
			return err
		}
		step, err := e.pythonStep(function, contract)
		if err != nil {
			return err
		}
		dsl, err := j.pipelineAfter(e, append(blocks, step, sqlBlock("t", "SELECT id, w AS v FROM "+function)))
		if err != nil {
			return err
		}
		return e.run(dsl, local.Options{})
	}}
}

const goStep = `package steps

import "example.org/steps/contracts"

func Echo(r contracts.Row) (contracts.Row, error) { return r, nil }
`

var throughGo = &route{
	name: "Go step", tier: long, reads: isParquet, writes: isFile, limits: finiteTimes,
	run: func(e *env, j job) error {
		blocks, err := j.writeInput(e, "input")
		if err != nil {
			return err
		}
		contract, err := e.inferContract("id, v")
		if err != nil {
			return err
		}
		if strings.Contains(contract, "replace binary with bytes") { // The values happen to be text, so the contract asks its user.
			contract = strings.ReplaceAll(contract, "binary", "bytes")
		}
		for name, text := range map[string]string{"go.mod": "module example.org/steps\n\ngo 1.26\n", "steps.go": goStep, "contracts/row.go": contract} {
			if err := e.writeFile(name, text); err != nil {
				return err
			}
		}
		dsl, err := j.pipelineAfter(e, []string{blocks[0] + ` @contract("contracts.Row")`, `@step("Echo", name="t")`})
		if err != nil {
			return err
		}
		return e.runWithCommand(dsl)
	},
}
