package acceptance

import (
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/pii"
	"github.com/runink/runink/pipeline/engine"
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

import "example.org/files/contracts"

type Contact struct {
	ID int64
	To string
}

func Address(p contracts.Plain) (Contact, error) { return Contact{ID: p.ID, To: "mailto:" + p.Email}, nil }
`

func TestPIIFollowsColumns(t *testing.T) {
	dir := folder(t, map[string]string{"contracts/c.go": personContracts, "steps.go": personSteps})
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

func TestSinksMaskOnlyWhereAsked(t *testing.T) {
	const people = "id,email,name,age\n1,a@example.org,Ann,30\n2,b@example.org,,\n"
	dir := folder(t, map[string]string{"contracts/c.go": personContracts, "people.csv": people})
	hash := func(s string) string { return pii.Mask(pii.Hash, s, nil) }
	want := []string{"id,email,name,age", "1," + hash("a@example.org") + ",***,", "2," + hash("b@example.org") + ",,"}
	const masking = "@source(\"file://people.csv\", on_error=fail) @contract(\"contracts.Person\")\n\n@sink(\"file://masked.csv\", mask=true)\n"
	// Alone, the sink would get the source's records without their being decoded.
	for _, dsl := range []string{masking, masking + "\n@sink(\"file://clear.csv\")\n"} {
		if _, err := runPlan(t, dir, planOf(t, dir, dsl), engine.LocalOptions{}); err != nil {
			t.Fatal(err)
		}
		if got := lines(t, dir, "masked.csv"); !slices.Equal(got, want) {
			t.Errorf("masked.csv: %q", got)
		}
	}
	if got := strings.Join(lines(t, dir, "clear.csv"), "\n") + "\n"; got != people {
		t.Errorf("clear.csv: %q", got)
	}
}
