package compile

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// yard is a fake connector for yard://NAME that makes no connections.
type yard struct{}

func (yard) Plan(e connector.Endpoint) (connector.Facts, error) {
	if e.URI == "yard://none" {
		return connector.Facts{}, connector.Invalid("name another", "there is no such yard")
	}
	return connector.Facts{Format: "csv", Once: true}, nil
}

// Publish implements connector.Sink.
func (yard) Publish(context.Context, connector.Endpoint, connector.Publication) error {
	return errors.New("nothing is published here")
}

// Splits implements connector.Source.
func (yard) Splits(context.Context, connector.Endpoint) ([]connector.Split, error) {
	return []connector.Split{{Name: "all", Size: -1}}, nil
}

// Read implements connector.Source.
func (yard) Read(_ context.Context, e connector.Endpoint, _ connector.Split, w io.Writer) error {
	if e.Auth != "key" {
		return errors.New("the yard is locked")
	}
	_, err := io.WriteString(w, "fence\n5\n")
	return err
}

const yardProgram = "runink-connect-yard"

func TestMain(m *testing.M) {
	if strings.HasPrefix(filepath.Base(os.Args[0]), "runink-connect-") {
		connector.Main(yard{})
		return
	}
	os.Exit(m.Run())
}

// installYard puts the yard connector on PATH.
func installYard(t *testing.T) {
	t.Helper()
	installYardAs(t, yardProgram)
}

func installYardAs(t *testing.T, program string) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	if err := os.Symlink(self, filepath.Join(bin, program)); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin+string(filepath.ListSeparator)+os.Getenv("PATH"))
}

// A source that requires credentials is sampled with the same credentials that a local run uses.
func TestInferColumnsWithSecret(t *testing.T) {
	installYard(t)
	const text = `Feature: F

  Scenario: S

    @source("yard://a", name="in", on_error=fail) @secret("yard/key", as="auth")
    Given the yard

    @sink("file://out.csv", on_error=fail)
    Then it is here
`
	t.Setenv("RUNINK_SECRET_YARD_KEY", "key")
	p := mustPlan(t, writePipelineDir(t, map[string]string{}), text)
	if f := p.Schemas[p.Blocks[0].Out].Fields; len(f) != 1 || f[0].Name != "fence" {
		t.Errorf("inferred columns = %+v, want only fence", f)
	}

	t.Setenv("RUNINK_SECRET_YARD_KEY", "")
	for uri, want := range map[string]string{"yard://a": "set the environment variable RUNINK_SECRET_YARD_KEY", "yard://none": "name another"} {
		r, err := Source(t.Context(), writePipelineDir(t, map[string]string{}), "x.dsl", []byte(strings.Replace(text, "yard://a", uri, 1)))
		if err != nil {
			t.Fatal(err)
		}
		if list := r.Diags.Sorted(); len(list) != 1 || !strings.Contains(list[0].Hint, want) {
			t.Errorf("%s: got diagnostics:\n%s\nwant one with hint %q", uri, r.Diags.Render(), want)
		}
	}
}

func TestPublisherHasTheLabelOfItsFeature(t *testing.T) {
	installYard(t)
	p := mustPlan(t, writePipelineDir(t, map[string]string{}), `@affinity(label="zone=a")
Feature: F

  @source("file://a.csv") @contract("contracts.Row")

  @sink("yard://a")

  @dlq("file://r.jsonl")
`)
	if last := p.Slices[len(p.Slices)-1]; !last.Publish || last.Affinity.Label != "zone=a" {
		t.Errorf("the last slice is %+v, want a publisher with the label", last)
	}
}

// A publishing slice gets its sink's requirements, whether they are set on the sink or as a default for all blocks.
func TestPublisherRequirements(t *testing.T) {
	installYard(t)
	p := mustPlan(t, writePipelineDir(t, map[string]string{}), `@requires(cpu=0.5, memory="256Mi", time=10m)
Feature: F

  Scenario: S

    @source("file://a.csv") @contract("contracts.Row")
    Given rows

    @sink("yard://a", name="one")
    Then they are in the yard

    @sink("yard://b", name="two") @requires(cpu=2, label="yard")
    And in another one

    @dlq("file://r.jsonl")
`)
	got := map[string]plan.Requires{}
	for _, s := range p.Slices {
		if s.Publish {
			got[s.Name] = s.Requires
		}
	}
	want := map[string]plan.Requires{
		"publish-one": {MilliCPU: 500, Memory: 256 << 20},
		"publish-two": {MilliCPU: 2000, Memory: 256 << 20, Labels: []string{"yard"}},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
}
