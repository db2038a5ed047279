package compile

import (
	"fmt"
	"strings"
	"testing"
)

func TestParseGPUs(t *testing.T) {
	for text, want := range map[string]string{
		"1": " 1", "0": " 0", "h100": "h100 1", "h100:2": "h100 2", "4090:1": "4090 1",
		"": "refused", "-1": "refused", "0.5": "refused", "65": "refused", ":1": "refused", "h100:": "refused",
		"h100:0": "refused", "H100": "refused", "a/b:1": "refused", "gpu:h100:1": "refused",
	} {
		kind, count, err := parseGPUs(text)
		got := fmt.Sprint(kind, " ", count)
		if err != nil {
			got = "refused"
		}
		if got != want {
			t.Errorf("parseGPUs(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestSliceGPURequirements(t *testing.T) {
	const steps = `@step("filter", name="f", where="n > 0") %s

@step("filter", name="g", from="f", where="n > 0") %s

@sink("file://o.csv")

@dlq("file://r.jsonl")`
	for _, c := range []struct {
		name, section, f, g, want string
	}{
		{"none", "", "@requires(gpu=0)", "", "f:0"},
		{"neighbours share them", "", "@requires(gpu=1)", "@requires(gpu=1)", "a:0 f:1"},
		{"types differ", "", `@requires(gpu="h100:2")`, "@requires(gpu=2)", "a:0 f:h1002 g:2"},
		{"a block overrides its section's GPUs", `@requires(gpu="h100")`, "", "@requires(gpu=0)", "f:h1001 g:0"},
		{"a port in a slice of its own has none", "", `@requires(gpu=1) @affinity(spread="node") @contract("contracts.Row")

@step("filter", name="h", from="f.rejected", where="true")

@discard("a test")`, `@requires(gpu=0)`, "a:0 f:1 f-rejected:0 h:0 g:0"},
	} {
		t.Run(c.name, func(t *testing.T) {
			text := c.section + "\nScenario: s\n\n" + sourceHeader + fmt.Sprintf(steps, c.f, c.g)
			p := mustPlan(t, writePipelineDir(t, map[string]string{}), text)
			var got []string
			for _, s := range p.Slices {
				got = append(got, fmt.Sprint(s.Name, ":", s.Requires.GPUType, s.Requires.GPUs))
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("got slices %q, want %q", got, c.want)
			}
		})
	}
}
