package rule

import (
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/plan"
)

func TestParams(t *testing.T) {
	declared := []plan.Param{
		{Name: "f", Type: "float", Default: "1"},
		{Name: "d", Type: "duration", Default: "2d"},
		{Name: "b", Type: "bool", Default: "true"},
		{Name: "t", Type: "time", Default: "2001-01-01T00:47:00.5Z"},
	}
	for _, tc := range []struct{ name, value, want string }{ // an empty want means that the value is rejected
		{"f", "1.5", "1.5"},
		{"f", "NaN", ""},
		{"f", "-Inf", ""},
		{"d", "90s", "90s"},
		{"d", "2d", "48h0m0s"}, // steps parse it with time.ParseDuration
		{"d", "2 days", ""},
		{"b", "1", "1"},
		{"b", "yes", ""},
		{"t", "2001-01-01", ""},
		{"g", "1", ""},
	} {
		got, err := Params(&plan.Plan{Params: declared}, map[string]string{tc.name: tc.value})
		bad, _ := err.(*ParamError)
		switch {
		case err == nil && (tc.want == "" || got[tc.name] != tc.want):
			t.Errorf("%s=%s: got %q, want %q", tc.name, tc.value, got[tc.name], tc.want)
		case err != nil && (tc.want != "" || bad == nil || bad.Name != tc.name || bad.Hint == ""):
			t.Errorf("%s=%s: got error %#v; want %q, or a ParamError with a hint if that is empty", tc.name, tc.value, err, tc.want)
		}
	}
	if got, err := Params(&plan.Plan{Params: declared}, nil); err != nil || got["d"] != "48h0m0s" {
		t.Errorf("Params with defaults = %v, %v; want d=48h0m0s", got, err)
	}
	_, err := Params(&plan.Plan{Params: declared}, map[string]string{"x": "1"})
	if bad, ok := err.(*ParamError); !ok || !strings.Contains(bad.Hint, "f, d, b, t") {
		t.Errorf("unknown parameter: got %#v, want a ParamError whose hint lists the parameters", err)
	}
	if _, err := Params(&plan.Plan{Params: []plan.Param{{Name: "n", Type: "int", Required: true}}}, nil); err == nil {
		t.Error("a missing required parameter was accepted")
	}
}

func TestParse(t *testing.T) {
	for _, tc := range []struct {
		typ, rule string
		args      []string
		ok        bool
	}{
		{"int8", "min", []string{"-128"}, true},
		{"int8", "min", []string{"-129"}, false},
		{"uint8", "min", []string{"-1"}, false},
		{"float64", "max", []string{"NaN"}, false},
		{"duration", "max", []string{"2d"}, true},
		{"time", "min", []string{"2020-01-01T00:00:00Z"}, true},
		{"string", "min", []string{"1"}, false},
		{"bool", "enum", []string{"true"}, true},
		{"duration", "enum", []string{"60m", "2d"}, true},
		{"float64", "enum", []string{"1"}, false},
		{"int", "pattern", []string{"1"}, false},
		{"string", "pattern", []string{"(["}, false},
		{"string", "pattern", nil, false},
		{"string", "required", nil, true},
		{"string", "len", []string{"3"}, false},
	} {
		r, err := Parse(&plan.Field{Type: tc.typ}, plan.Rule{Name: tc.rule, Args: tc.args})
		if (err == nil) != tc.ok || err == nil && r.Name != tc.rule {
			t.Errorf("%s=%v on type %s: got error %v, want success = %t", tc.rule, tc.args, tc.typ, err, tc.ok)
		}
		if e, ok := err.(*Error); err != nil && (!ok || e.Hint == "") {
			t.Errorf("%v has no hint", err)
		}
	}
	r, err := Parse(&plan.Field{Type: "duration"}, plan.Rule{Name: "enum", Args: []string{"60m", "2d"}})
	if err != nil || r.Args[0] != time.Hour || r.Args[1] != 48*time.Hour {
		t.Errorf("Parse = %v, %v; want the arguments 1h and 48h", r, err)
	}
}
