package acceptance

import (
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/llm/llmtest"
	"github.com/runink/runink/pipeline/local"
)

const personContracts = `package contracts

type Person struct {
	ID    int64
	Email string  ` + "`pii:\"email\" mask:\"hash\"`" + `
	Name  *string ` + "`pii:\"name\"`" + `
	Age   *int64  ` + "`pii:\"age\"`" + `
}

type Plain struct {
	ID    int64
	Email string
	Name  *string
	Age   *int64
}
`

const personSteps = `package steps

import (
	"example.org/files/contracts"
)

type Contact struct {
	ID int64
	To string
}

func Address(p contracts.Plain) (Contact, error) { return Contact{ID: p.ID, To: "mailto:" + p.Email}, nil }

type Card struct {
	ID      int64
	Contact string
	Kind    string ` + "`pii:\"none\"`" + `
}

func contact(p contracts.Plain) string { return p.Email }

func Helped(p contracts.Plain) (Card, error) { return Card{ID: p.ID, Contact: contact(p), Kind: contact(p)[:0]}, nil }
`

func TestPIIFollowsColumns(t *testing.T) {
	dir := moduleWith(t, map[string]string{"contracts/c.go": personContracts, "steps.go": personSteps})
	const sources = `@source("file://plain.csv") @contract("contracts.Plain")

@sink("file://copy.csv")

@source("file://people.csv") @contract("contracts.Person")

@sink("file://all.csv", from=people)

`
	for steps, want := range map[string]string{
		`@step("select", from=people, fields=[id, email])`:                                                 "email",
		`@step("rename", from=people, to="email")`:                                                         "to name age",
		`@step("derive", from=people, upper="upper(email)", email="'x'", n="id")`:                          "name age upper",
		`@step("cast", from=people, age="string")`:                                                         "email name age",
		`@step("join", from=plain, with=people, on=id)`:                                                    "people_email people_name people_age",
		`@step("union", from=[plain, people])`:                                                             "email name age",
		`@step("sort", from=people, by=[id])` + "\n\n" + `@step("distinct")`:                               "email name age",
		`@step("aggregate", from=people, key=[name], a="first(email)", n="count_distinct(email)")`:         "name a",
		`@step("derive", from=people, part="split(email, '@')")` + "\n\n" + `@step("explode", field=part)`: "email name age part",
		`@step("Address", from=people)`:                                                                    "to",
		`@step("Address", from=plain)`:                                                                     "",
	} {
		p := planOf(t, dir, sources+steps+"\n\n@sink(\"file://out.csv\")\n\n@dlq(\"file://bad.jsonl\")\n")
		schema, _ := p.SchemaOf(p.Find("out"))
		var got []string
		for _, f := range schema.Fields {
			if f.PII != "" {
				got = append(got, f.Name)
			}
		}
		if !slices.Equal(got, strings.Fields(want)) {
			t.Errorf("%s: the pii columns are %q, want %q", steps, got, want)
		}
	}
}

func TestColumnOfUnknownOriginIsHiddenFromViewers(t *testing.T) {
	dir := moduleWith(t, map[string]string{"contracts/c.go": personContracts, "steps.go": personSteps})
	for _, c := range []struct{ contract, steps, hidden string }{
		{"Plain", "", ""},
		{"Person", "", "contact"},
		{"Person", `@step("derive", loud="upper(contact)", next="id")` + "\n\n" + `@step("sort", by=[id])`, "contact loud"},
		{"Person", `@step("aggregate", key=[kind], one="first(contact)", n="count_distinct(contact)")`, "one"},
		{"Person", `@step("rename", to="contact")` + "\n\n" + `@step("distinct")`, "to"},
	} {
		r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(`@source("file://people.csv") @contract("contracts.`+c.contract+`")`+
			"\n\n@step(\"Helped\")\n\n"+c.steps+"\n\n@sink(\"file://out.csv\")\n\n@dlq(\"file://bad.jsonl\")\n"))
		if err != nil || r.Diags.HasErrors() {
			t.Fatal(err, r.Diags.Render())
		}
		if diags := r.Diags.Render(); strings.Contains(diags, "origin of these columns: contact\n") != (c.hidden != "") {
			t.Errorf("%+v: unexpected diagnostics %q", c, diags)
		}
		p := r.Plans[0]
		if p.WritesPII(p.Find("out")) {
			t.Errorf("%+v: WritesPII = true, want false", c)
		}
		for _, masked := range [][]string{nil, {"email"}} {
			var hidden []string
			for _, f := range p.FieldsForViewers(p.Find("out"), masked) {
				if f.PII != "" {
					hidden = append(hidden, f.Name)
				}
			}
			if !slices.Equal(hidden, strings.Fields(c.hidden)) {
				t.Errorf("%+v: columns masked for viewers = %q, want %q", c, hidden, c.hidden)
			}
		}
	}
}

func TestFreshnessOfPersonalDataShowsOnlyItsVerdict(t *testing.T) {
	dir := moduleWith(t, map[string]string{
		"people.csv":     "born,seen\n1990-02-03,1990-02-03\n",
		"contracts/c.go": "package contracts\n\nimport \"time\"\n\ntype Person struct {\n\tBorn time.Time `pii:\"birthday\"`\n\tSeen time.Time\n}\n",
	})
	pipeline := func(rules string) *plan.Plan {
		return planOf(t, dir, `@source("file://people.csv", on_error=fail) @contract("contracts.Person")`+"\n"+rules+"\n\n@sink(\"file://out.csv\")\n")
	}
	_, err := runPlan(t, dir, pipeline(`@quality("freshness", column=born, mustBeLessThan="1h", severity=block)`), local.Options{})
	if err == nil || !strings.Contains(err.Error(), "measured a value that is withheld as personal data") {
		t.Errorf("run error = %v, want the measured value withheld as personal data", err)
	}
	res, err := runPlan(t, dir, pipeline(`@quality("freshness", column=born, mustBeGreaterThan="1h")
@quality("freshness", column=seen, mustBeGreaterThan="1h")`), local.Options{})
	if err != nil {
		t.Fatal(err)
	}
	if born, seen := res.Quality[0], res.Quality[1]; !born.Passed || born.Value != nil || !seen.Passed || seen.Value == nil {
		t.Errorf("results = %+v, want both passed and a value only for seen", res.Quality)
	}
}

func TestSinksMaskOnlyWhereAsked(t *testing.T) {
	const people = "id,email,name,age\n1,a@example.org,Ann,30\n2,b@example.org,,\n"
	dir := moduleWith(t, map[string]string{"contracts/c.go": personContracts, "people.csv": people})
	hash := func(s string) string { return pii.Mask(pii.Hash, s, nil) }
	want := []string{"id,email,name,age", "1," + hash("a@example.org") + ",***,", "2," + hash("b@example.org") + ",,"}
	const masking = "@source(\"file://people.csv\", on_error=fail) @contract(\"contracts.Person\")\n\n@sink(\"file://masked.csv\", mask=true)\n"
	// Test the masking sink on its own too, because a pipeline's only sink normally receives the source's records
	// without decoding.
	for _, dsl := range []string{masking, masking + "\n@sink(\"file://clear.csv\")\n"} {
		if _, err := runPlan(t, dir, planOf(t, dir, dsl), local.Options{}); err != nil {
			t.Fatal(err)
		}
		if got := lines(t, dir, "masked.csv"); !slices.Equal(got, want) {
			t.Errorf("masked.csv = %q, want %q", got, want)
		}
	}
	if got := strings.Join(lines(t, dir, "clear.csv"), "\n") + "\n"; got != people {
		t.Errorf("clear.csv = %q, want %q", got, people)
	}
}

func TestAllUntaggedColumnsOfUnknownOriginAreHidden(t *testing.T) {
	dir := moduleWith(t, map[string]string{"contracts/c.go": personContracts, "steps.go": strings.Replace(personSteps, `pii:"none"`, "", 1)})
	p := planOf(t, dir, `@source("file://people.csv", on_error=fail) @contract("contracts.Person")

@step("Helped", on_error=fail)

@sink("file://out.csv")
`)
	fields := p.FieldsForViewers(p.Find("out"), nil)
	if fields[0].PII != "" || fields[1].PII == "" || fields[2].PII == "" {
		t.Errorf("fields for viewers = %+v; want all except the first masked", fields)
	}
}

func TestUnknownOriginAnnotationKeyIsMaskedOnlyForViewers(t *testing.T) {
	dir := ticketModule(t, "7,a@example.org,text\n")
	write(t, dir, "contracts/p.go", personContracts)
	write(t, dir, "steps.go", personSteps)
	write(t, dir, "kind.md", "Name the topic of {{kind}}.\n")
	r, err := compile.Source(t.Context(), dir, "p.dsl", []byte(`@source("file://people.csv") @contract("contracts.Person")

@step("Helped")

@llm("test:small", prompt="kind.md", input=[kind], key=[contact], output="contracts.Topic")

@sink("file://out.jsonl")

@dlq("file://bad.jsonl")
`))
	if err != nil || r.Diags.HasErrors() {
		t.Fatal(err, r.Diags.Render())
	}
	p := r.Plans[0]
	if read := p.Schemas[p.Find("llm").Annotates.Reads].Fields; read[0].Name != "contact" || read[0].PII != plan.UnknownPII || read[1].PII != "" {
		t.Fatalf("fields read by annotations = %+v, want contact marked as unknown PII and the second field unmarked", read)
	}

	// The built-in engine cannot run Go steps, so the contract sets the UnknownPII tag directly.
	dir = ticketModule(t, "7,a@example.org,text\n")
	write(t, dir, "contracts/c.go", strings.Replace(ticketContracts, `email" mask:"hash`, plan.UnknownPII, 1))
	if _, err := runLLMPipeline(t, dir, strings.Replace(labelPipelineDSL, " KEYS", ", key=[email]", 1), llmtest.Start(t, answerBilling)); err != nil {
		t.Fatal(err)
	}
	a := annotationsIn(t, dir)[0]
	stored := a.Ref.Record
	a.Mask()
	if stored != "email=a@example.org" || a.Ref.Record != "email=***" {
		t.Errorf("stored key = %q, key for viewers = %q; want email=a@example.org and email=***", stored, a.Ref.Record)
	}
}
