package paths

import (
	"errors"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/lang"
)

// upgrade appends the same rows to an Iceberg table under the oldest and the newest language version. The table must
// receive the same values twice. The second run may fail before it does any work, and then gets the steps that its error suggests.
type upgrade struct {
	column column
	source *store
	probe  *probe
}

var differenceProbe = &probe{name: "difference", sql: "SELECT id, v - TIMESTAMP '2020-01-01' AS v FROM t WHERE id <= 2", applies: only("timestamp")}

var suggestedStep = regexp.MustCompile(`@step\(.*?\)("\))?`)

func upgrades(c column) []testCase {
	cases := []testCase{upgrade{c, postgres, differenceProbe}}
	// Language 0.4 infers the type of an array from its values.
	dense := nestedColumn(listOf(c.typ), []*value{compound(c.values[0]), compound(c.values[1])})
	for _, c := range []column{c, dense, structColumn(c, c)} {
		cases = append(cases, upgrade{c, parquet, copyProbe}, upgrade{c, postgres, copyProbe})
	}
	return cases
}

func (u upgrade) label() (group, member string) {
	return "upgraded " + u.probe.name + " from " + u.source.name, u.column.name
}

func (u upgrade) tier() tier          { return iceberg.tier }
func (u upgrade) simpler() []testCase { return nil }

func (u upgrade) check(e *env) error {
	j, err := path{u.column, u.source, nil, direct, u.probe}.prepare(e, iceberg)
	if err != nil {
		return err
	}
	e.reset()
	blocks, err := j.writeInput(e, "t")
	if err != nil {
		return err
	}
	sink, err := iceberg.sink(e, nil)
	if err != nil {
		return err
	}
	blocks = append(blocks, j.steps...)
	if e.runAs(lang.Versions()[0], append(blocks, sink)...) != nil {
		return errImpossible
	}
	err = e.runAs(lang.NewestVersion(), append(blocks, sink)...)
	if refusal, ok := errors.AsType[*errs.Error](err); ok && strings.HasPrefix(refusal.Op, "sink ") {
		steps := suggestedStep.FindAllString(refusal.Hint, -1)
		if steps == nil {
			return nil
		}
		err = e.runAs(lang.NewestVersion(), slices.Concat(blocks, steps, []string{sink})...)
	}
	if err != nil {
		return err
	}
	both, err := iceberg.read(e, nil)
	if err != nil {
		return faultf(unreadable, "%v", err)
	}
	both.sortByID()
	for pair := range slices.Chunk(both.Rows, 2) {
		if len(pair) != 2 || !reflect.DeepEqual(pair[0], pair[1]) {
			return faultf(wrongValue, "the table has %v", pair)
		}
	}
	return nil
}
