package paths

import (
	"fmt"

	"github.com/runink/runink/pipeline/local"
)

// standardProperty returns the keys with which the Open Data Contract Standard itself describes a type, or "" if it cannot.
func standardProperty(t *dataType) string {
	if t.is("decimal") {
		return fmt.Sprintf("logicalType: number, physicalType: %q", t.SQL)
	}
	logicalTypes := map[string]string{
		"BOOLEAN": "boolean", "BIGINT": "integer", "DOUBLE": "number", "VARCHAR": "string", "DATE": "date", "TIMESTAMP WITH TIME ZONE": "timestamp",
	}
	if logicalType, ok := logicalTypes[t.SQL]; ok {
		return "logicalType: " + logicalType
	}
	return ""
}

// writeStandardContract declares the columns id and v as a person would, without Runink's custom properties.
func (e *env) writeStandardContract(property string) error {
	return e.writeFile("v.yaml", "{apiVersion: v3.1.0, kind: DataContract, schema: [{name: t, properties: [{name: id, logicalType: integer}, {name: v, "+property+"}]}]}")
}

var underContract = &route{
	name: "contract", reads: isParquet, writes: anyStore, limits: finiteTimes,
	run: func(e *env, j job) error {
		property := standardProperty(j.column.typ)
		if property == "" {
			return errImpossible
		}
		blocks, err := j.writeInput(e, "t")
		if err != nil {
			return err
		}
		if err := e.writeStandardContract(property); err != nil {
			return err
		}
		dsl, err := j.pipelineAfter(e, []string{blocks[0] + ` @contract("v.yaml")`})
		if err != nil {
			return err
		}
		return e.run(dsl, local.Options{})
	},
}
