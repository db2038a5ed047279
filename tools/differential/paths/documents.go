package paths

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/differential/exceptions"
)

// document is an equivalence for files whose records differ in shape: the order of two records must not change the
// rows that they become.
type document struct {
	family       *recordFamily
	a, b         record
	beyondSample bool // the sample ends between the records
}

type record struct{ name, text string }

// padMark is repeated to make a record long, so that few records fill the sample.
const padMark = "~"

type recordFamily struct {
	layout  layout
	records []record
}

var recordFamilies = []*recordFamily{
	{layout{extension: "csv", header: "tag\n"}, []record{
		{"word", "red"}, {"semicolon", "x;y"}, {"bar", "x|y"}, {"quoted", `"x,y"`}, {"integer", "12"}, {"code", "007"},
	}},
	{layout{extension: "jsonl"}, []record{
		{"null", `{"p":"~","v":null}`}, {"integer", `{"p":"~","v":12}`}, {"float", `{"p":"~","v":1.5}`}, {"word", `{"p":"~","v":"red"}`}, {"list", `{"p":"~","v":[1]}`}, {"object", `{"p":"~","v":{"a":1}}`},
	}},
	{layout{extension: "tsv", header: "p\tv\n"}, []record{
		{"null", "~\t"}, {"integer", "~\t12"}, {"code", "~\t007"}, {"date", "~\t2024-02-29"}, {"timestamp", "~\t2024-02-29 10:00:00"},
	}},
	{xmlLayout, []record{
		{"text", "<r>red~</r>"},
		{"attribute", `<r v="x">blue~</r>`},
		{"child", "<r><v>y~</v></r>"},
		{"children", "<r><v>y~</v><v>z</v></r>"},
		{"named_text", "<r><text>green~</text></r>"},
	}},
}

func documents() []testCase {
	var cases []testCase
	for _, family := range recordFamilies {
		for i, a := range family.records {
			for _, b := range family.records[i+1:] {
				cases = append(cases, document{family, a, b, false})
				if strings.Contains(a.text, padMark) {
					cases = append(cases, document{family, a, b, true})
				}
			}
		}
	}
	return cases
}

func (d document) label() (group, member string) {
	group = d.family.layout.extension + " records, exchanged"
	if d.beyondSample {
		group += " beyond the sample"
	}
	return group, d.a.name + "+" + d.b.name
}

func (d document) tier() tier {
	if d.beyondSample {
		return long
	}
	return brief
}

func (d document) simpler() []testCase { return nil }

func (d document) check(e *env) error {
	forward, errA := d.read(e, d.a, d.b)
	warnings := e.warnings
	backward, errB := d.read(e, d.b, d.a)
	for _, err := range []error{errA, errB} {
		if symptomOf(err) == wrongValue { // even if both runs fail
			return err
		}
	}
	switch err := eitherFault(errA, errB); {
	case symptomOf(err) == refused:
		return excused{err, exceptions.ReportedGuess}
	case err != nil && d.beyondSample:
		return excuseBeyondSample(err)
	case err != nil:
		return err
	case reflect.DeepEqual(forward, ends{backward.last, backward.first}):
		return nil
	}
	err := faultf(wrongValue, "got %v in one order, and %v in the other", forward, backward)
	onlyOmits := forward.last.isPartOf(backward.first) && backward.last.isPartOf(forward.first)
	if d.beyondSample && (onlyOmits || warnings+e.warnings != "") {
		return excused{err, exceptions.BeyondSample}
	}
	return err
}

// cells holds the columns of a row that are not null.
type cells map[string]any

func (c cells) isPartOf(whole cells) bool {
	for name, v := range c {
		if !reflect.DeepEqual(v, whole[name]) {
			return false
		}
	}
	return true
}

type ends struct{ first, last cells }

// read copies a file that starts and ends with the given records.
func (d document) read(e *env, first, last record) (ends, error) {
	records := []string{first.text}
	const width = 4000
	padding := strings.Repeat(padMark, width)
	if d.beyondSample {
		records = slices.Repeat([]string{strings.Replace(first.text, padMark, padding, 1)}, infer.SampleSize/width+100)
	}
	records = append(records, last.text)
	e.reset()
	arguments, err := d.family.layout.write(e, records)
	if err != nil {
		return ends{}, err
	}
	if err := e.run(pipeline(sourceBlock("t", arguments), fileSink("out.json")), local.Options{}); err != nil {
		return ends{}, fmt.Errorf("%s before %s: %w", first.text, last.text, err)
	}
	text, err := os.ReadFile(e.path("out.json"))
	if err != nil {
		return ends{}, err
	}
	var rows []cells
	if err := json.Unmarshal([]byte(strings.ReplaceAll(string(text), padding, padMark)), &rows); err != nil {
		return ends{}, faultf(unreadable, "%v", err)
	}
	if len(rows) != len(records) {
		return ends{}, faultf(wrongValue, "%s before %s: got %d rows, want %d", first.text, last.text, len(rows), len(records))
	}
	for _, r := range rows {
		maps.DeleteFunc(r, func(_ string, v any) bool { return v == nil })
	}
	return ends{rows[0], rows[len(rows)-1]}, nil
}
