package configfile

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"
	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

func readSample(t testing.TB) string {
	data, err := os.ReadFile("testdata/cluster.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func rewrite(t *testing.T, text string) string {
	t.Helper()
	f, err := Parse("f", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	data, err := Marshal(f.Configuration, f.Sections...)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func TestSampleIsCanonical(t *testing.T) {
	sample := readSample(t)
	for _, text := range []string{sample, "\ufeff" + sample, "---\n" + sample + "...\n", strings.ReplaceAll(sample, "\n", "\r\n")} {
		if diff := cmp.Diff(sample, rewrite(t, text)); diff != "" {
			t.Error(diff)
		}
	}
}

func TestSpellings(t *testing.T) {
	got := rewrite(t, `site:
  partitions:
    - &base {name: a, selector: x, down: Yes, max_time_seconds: 1h30m, memory_per_cpu: "1.5Gi"}
    - {<<: *base, name: 010, down: off, max_time_seconds: 86400}
  slurm: {release: 24.11}
`)
	want := `site:
  partitions:
    - name: a
      selector: x
      max_time_seconds: 90m
      memory_per_cpu: 1536Mi
      down: true
    - name: "010"
      selector: x
      max_time_seconds: 1d
      memory_per_cpu: 1536Mi
  slurm:
    release: "24.11"
`
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestOlderParsersReadStrings(t *testing.T) {
	for _, text := range []string{"NO", "on", "12:30", "1:00:00", "010"} {
		if got := rewrite(t, "herds: [{name: '"+text+"'}]"); !strings.Contains(got, `"`+text+`"`) {
			t.Errorf("%s is not quoted in %s", text, got)
		}
	}
}

func TestTimesWithAZone(t *testing.T) {
	for _, text := range []string{"1894694400", "2030-01-15T08:00:00Z", "2030-01-15 08:00:00Z", "2030-01-15T09:00:00+0100", "2030-01-15 09:00+01:00"} {
		if got, err := parseAmount(instant, text); got != 1894694400 || err != nil {
			t.Errorf("%s: got %d, %v", text, got, err)
		}
	}
}

func TestErrors(t *testing.T) {
	for text, want := range map[string]string{
		"# nothing\n":                                 "f: the file is empty",
		"herds: []\n---\nsecrets: []":                 "f:3:1: the file has a second document",
		"herds:\n\t- name: a":                         "f:2: invalid YAML",
		"```yaml\nherds: []\n```":                     "remove the Markdown fences",
		"herds:\u00a0[]\nlogs: {}":                    "non-breaking spaces",
		"- a":                                         "f:1:1: expected keys and values",
		"herds:\n  - nmae: a":                         `f:2:5: herds[0]: unknown key "nmae" | did you mean name?`,
		"herds:\n  - used: {}":                        `f:2:5: herds[0]: unknown key "used"`,
		"secrets: [{value: x}]":                       `f:1:12: secrets[0]: unknown key "value"`,
		"herds: []\nherds: []":                        `f:2:1: the key "herds" is already on line 1`,
		"herds:\nlogs: {}":                            "herds: expected a list",
		"site: {partitions: [{host_profile: null}]}":  "f:1:36: site.partitions[0].host_profile: expected keys and values",
		"herds: [{name: }]":                           "herds[0].name: the value is missing",
		"herds: [{name: [a]}]":                        "f:1:16: herds[0].name: expected a single value",
		"herds: [{masks: 1}]":                         `f:1:17: herds[0].masks: expected true or false, but found "1"`,
		"herds: [{quota: {memory: 4 GB}}]":            "f:1:26: herds[0].quota.memory: expected a size with a unit",
		"herds: [{quota: {memory: 4000}}]":            "expected a size with a unit",
		"herds: [{quota: {disk: 1.5}}]":               "expected a size with a unit",
		"site: {users: [{uid: -1}]}":                  "expected a number from 0 to 4294967295",
		"site: {qos: [{max_time_seconds: 1:00:00}]}":  "expected whole seconds, or a duration",
		"site: {reservations: [{start: 2030-01-15}]}": "expected a time with a zone",
		`site: {reservations: [{nodes: "n[3-1]"}]}`:   "is not a number or an ascending range",
		"site:\n  filters:\n    - when: !exclusive a": "f:3:13: site.filters[0].when: the tag !exclusive is not supported",
		"site: &s {<<: *s}":                           "the merge keys form a cycle",
	} {
		_, err := Parse("f", []byte(text))
		if got := fmt.Sprint(err, " | ", errs.HintOf(err)); !strings.Contains(got, want) || errs.KindOf(err) != errs.Invalid {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

// A field of a new type must not reach a release in which files cannot hold it.
func TestEveryFieldIsSupported(t *testing.T) {
	var check func(protoreflect.MessageDescriptor)
	check = func(d protoreflect.MessageDescriptor) {
		for _, f := range settingsOf(d) {
			if f.IsMap() {
				if f.MapKey().Kind() != protoreflect.StringKind || isRecord(f.MapValue()) {
					t.Errorf("%s is not a map from strings to single values", f.FullName())
				}
				f = f.MapValue()
			}
			if isRecord(f) {
				check(f.Message())
			} else if _, err := parseScalar(f, "0"); err != nil && f.Kind() != protoreflect.BoolKind {
				t.Errorf("%s: expected %v", f.FullName(), err)
			}
		}
	}
	check((&v1.Configuration{}).ProtoReflect().Descriptor())
}

func TestSchema(t *testing.T) {
	data, err := Schema()
	if err != nil {
		t.Fatal(err)
	}
	if want := "as in sbatch --partition"; !bytes.Contains(data, []byte(want)) {
		t.Errorf("the schema lacks the comment %q", want)
	}
	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	compiler := jsonschema.NewCompiler()
	if err := compiler.AddResource("schema.json", document); err != nil {
		t.Fatal(err)
	}
	compiled, err := compiler.Compile("schema.json")
	if err != nil {
		t.Fatal(err)
	}
	for text, isValid := range map[string]bool{
		readSample(t): true,
		"site: {partitions: [{name: a, selector: x}]}":     true,
		"site: {partitions: [{name: a}]}":                  false,
		"site: {partitions: [{name: a b, selector: x}]}":   false,
		"site: {licences: [{name: a, count: 0}]}":          false,
		"site: {slurm: {release: '21.08'}}":                false,
		"site: {qos: [{name: a, max_time_seconds: long}]}": false,
		"herds: [{name: a, quota: {memory: 4000}}]":        false,
		"herds: [{name: a, quota: {memory: 4000B}}]":       true,
		"herds: [{name: a, revision: 1}]":                  false,
	} {
		var value any
		if err := yaml.Unmarshal([]byte(text), &value); err != nil {
			t.Fatal(err)
		}
		asJSON, err := json.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}
		if value, err = jsonschema.UnmarshalJSON(bytes.NewReader(asJSON)); err != nil {
			t.Fatal(err)
		}
		if err := compiled.Validate(value); isValid != (err == nil) {
			t.Errorf("%s: got %v, want valid = %t", text, err, isValid)
		}
	}
}

func requireRoundTrip(t *testing.T, c *v1.Configuration) {
	data, err := Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	f, err := Parse("f", data)
	if err != nil || !proto.Equal(f.Configuration, c) {
		t.Fatalf("%v was written as\n%s\nand read as %v, %v", c, data, f, err)
	}
}

// FuzzParse takes its input as a file, and as a value in a file.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{readSample(f), "", "no", "~", "<<", "a\n", " a\n\n", "0x1f", "2030-01-15", "a: b", "\u2028", "n[1-2]"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if file, err := Parse("f", []byte(text)); err == nil {
			requireRoundTrip(t, file.Configuration)
		}
		if utf8.ValidString(text) {
			requireRoundTrip(t, &v1.Configuration{
				NodeLabels: []*v1.NodeLabels{{Nodes: text, Labels: map[string]string{text: text}}},
				Site:       &v1.Site{Reservations: []*v1.Reservation{{Nodes: []string{text}, Users: []string{text}}}},
			})
		}
	})
}
