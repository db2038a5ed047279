package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/clibase"
)

// withoutOutputFlag lists the commands that have no -o format flag, because they print a short message or raw data.
var withoutOutputFlag = map[string]bool{
	"runink fmt": true, "runink audit export": true, "runink logs": true, "runink join": true, "runink leave": true, "runink artifact get": true,
	"runink cluster bootstrap": true, "runink cluster remove-member": true, "runink cluster rebuild": true, "runink cluster transfer-leadership": true,
	"runink cluster export": true, "runink cluster schema": true, "runink cluster restore": true, "runink context add": true, "runink context use": true,
	"runink node remove": true, "runink node forget": true, "runink node readmit": true, "runink netboot": true, "runink herd delete": true, "runink token revoke": true, "runink apikey revoke": true, "runink secret delete": true, "runink schedule remove": true, "runink notify remove": true,
	"runink server recover-kek": true, "runink init": true, "runink contract infer": true, "runink dev": true,
	"runink ui": true, "runink login": true, "runink logout": true, "runink auth provider set": true, "runink auth provider remove": true,
	"runink auth bind": true, "runink auth unbind": true, "runink auth revoke": true,
	"runink account delete": true, "runink mount delete": true, "runink partition delete": true, "runink user delete": true,
	"runink job-account delete": true, "runink licence delete": true, "runink qos delete": true, "runink reservation delete": true,
	"runink budget delete": true, "runink submit-filter delete": true, "runink ssh-proxy": true, "runink slurmrestd": true,
	"runink system delete": true, "runink extension delete": true, "runink accounting": true, "runink attach": true, "runink exec": true,
	"runink catalog delete": true, "runink catalog export": true, "runink catalog term put": true, "runink catalog term delete": true,
	"runink lineage post": true, "runink llm provider delete": true, "runink synth": true, "runink sql": true, "runink lsp": true, "runink stream delete": true,
	"runink table drop": true, "runink table put": true,
}

// TestOutputFlag checks that all other commands accept -o table|json|yaml.
func TestOutputFlag(t *testing.T) {
	n := 0
	var walk func(c *cobra.Command)
	walk = func(c *cobra.Command) {
		for _, sub := range c.Commands() {
			walk(sub)
		}
		if c.HasSubCommands() || c.Hidden || c.Name() == "help" || c.HasParent() && c.Parent().Name() == "completion" {
			return
		}
		path := c.CommandPath()
		f := c.Flags().Lookup("output")
		if withoutOutputFlag[path] {
			// For "artifact get", -o specifies the output file.
			if f != nil && path != "runink artifact get" {
				t.Errorf("%s has -o, but is listed in withoutOutputFlag", path)
			}
			return
		}
		if f == nil {
			t.Errorf("%s has no -o", path)
			return
		}
		n++
		if f.Shorthand != "o" || f.DefValue != "table" {
			t.Errorf("%s: shorthand = -%s and default = %q, want -o and table", path, f.Shorthand, f.DefValue)
		}
		for _, form := range []string{"table", "json", "yaml"} {
			if err := c.ParseFlags([]string{"-o", form}); err != nil {
				t.Errorf("%s -o %s: %v", path, form, err)
			}
			if !strings.Contains(f.Usage, form) {
				t.Errorf("%s: help for -o = %q, want it to mention %s", path, f.Usage, form)
			}
		}
		if err := c.ParseFlags([]string{"-o", "xml"}); err == nil || !strings.Contains(err.Error(), "table, json, yaml") {
			t.Errorf("%s -o xml: error = %v, want a list of the valid formats", path, err)
		}
	}
	walk(newRootCmd())
	if n < 30 {
		t.Errorf("only %d commands have -o", n)
	}
}

// TestJSONAndYAMLMatch compares the JSON and YAML output of commands that need no cluster.
func TestJSONAndYAMLMatch(t *testing.T) {
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
	dir := pipelineDir(t, goodDSL)
	good := filepath.Join(dir, "p.dsl")
	bad := filepath.Join(pipelineDir(t, strings.Replace(goodDSL, "n > 1", "m > 1", 1)), "p.dsl")
	if err := os.WriteFile(filepath.Join(dir, "a.csv"), []byte("n\n1\n5\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	config := filepath.Join(t.TempDir(), "config.json")
	t.Setenv(clientconfig.EnvConfig, config)
	key := "rk_not_to_be_seen"
	if err := os.WriteFile(config, []byte(`{"current":"b","contexts":{"a":{"cluster":"a","ca":"x","api_key":"`+key+`"},"b":{"cluster":"b","ca":"y","addresses":["h:1"]}}}`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		name   string
		args   []string
		status int
		want   string // expected in the JSON output
	}{
		{"check", []string{"check", good}, clibase.ExitOK, `"diagnostics": []`},
		{"check of an invalid pipeline", []string{"check", bad}, clibase.ExitUsage, `"code": "E204"`},
		{"plan", []string{"plan", good}, clibase.ExitOK, `"where": "n > 1"`},
		{"test", []string{"test", good}, clibase.ExitOK, `"ok": true`},
		{"build", []string{"build", good, "--out", filepath.Join(t.TempDir(), "p.bundle")}, clibase.ExitOK, `"digest": "sha256:`},
		{"run --local", []string{"run", "--local", good}, clibase.ExitOK, `"rows": 1`},
		{"context list", []string{"context", "list"}, clibase.ExitOK, `"current": true`},
	} {
		t.Run(tc.name, func(t *testing.T) {
			asJSON, stderr, status := runink(t, "", append(tc.args, "-o", "json")...)
			if status != tc.status || !strings.Contains(asJSON, tc.want) {
				t.Fatalf("-o json: status %d, want %d and output containing %s\n%s%s", status, tc.status, tc.want, asJSON, stderr)
			}
			asYAML, stderr, status := runink(t, "", append(tc.args, "-o", "yaml")...)
			if status != tc.status || strings.HasPrefix(strings.TrimSpace(asYAML), "{") {
				t.Fatalf("-o yaml: status %d, want %d and YAML output\n%s%s", status, tc.status, asYAML, stderr)
			}
			var fromJSON, fromYAML any
			if err := json.Unmarshal([]byte(asJSON), &fromJSON); err != nil {
				t.Fatal(err)
			}
			if err := yaml.Unmarshal([]byte(asYAML), &fromYAML); err != nil {
				t.Fatal(err)
			}
			if back, err := json.Marshal(fromYAML); err != nil {
				t.Fatal(err)
			} else if err := json.Unmarshal(back, &fromYAML); err != nil {
				t.Fatal(err)
			}
			if !reflect.DeepEqual(fromJSON, fromYAML) {
				t.Errorf("the outputs differ\nJSON:\n%s\nYAML:\n%s", asJSON, asYAML)
			}
			if strings.Contains(asYAML, "e+") || strings.Contains(asJSON+asYAML, key) {
				t.Errorf("the output contains an exponent or the API key:\n%s", asYAML)
			}
			if _, stderr, status := runink(t, "", append(tc.args, "-o", "xml")...); status != clibase.ExitUsage || !strings.Contains(stderr, "--output") {
				t.Errorf("-o xml: status %d, want a usage error\n%s", status, stderr)
			}
		})
	}
}

func TestYAMLKeepsEveryCharacterAndDigit(t *testing.T) {
	var out strings.Builder
	c := &cobra.Command{}
	c.SetOut(&out)
	if err := writeJSON(c, "yaml", map[string]any{"text": "a\u007f\u0092\u009b", "numbers": []any{uint64(1<<64 - 1), 0.5, "7"}}); err != nil {
		t.Fatal(err)
	}
	if want := "numbers:\n    - 18446744073709551615\n    - 0.5\n    - \"7\"\ntext: \"a\\x7F\\x92\\x9B\"\n"; out.String() != want {
		t.Errorf("got\n%s\nwant\n%s", &out, want)
	}
}
