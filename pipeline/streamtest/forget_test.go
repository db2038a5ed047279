package streamtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/data/rewrite"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/rewriter"
)

// forget erases a value from the state directory of a stopped run, as a control node does for a checkpoint. It
// returns the content of all new segments.
func (s pipelineDir) forget(value string, columns ...string) (found rewrite.StateCounts, segments string) {
	s.Helper()
	read := func(name string) []byte {
		data, err := os.ReadFile(filepath.Join(s.dir, "state", name))
		s.must(err)
		return data
	}
	var manifest map[string]json.RawMessage
	var slices []checkpoint.SliceState
	s.must(json.Unmarshal(read("checkpoint.json"), &manifest))
	s.must(json.Unmarshal(manifest["slices"], &slices))
	for i, saved := range slices {
		var old, clean bytes.Buffer
		for _, b := range saved.Segments {
			old.Write(read("blobs/" + b.Digest))
		}
		req := rewrite.Request{State: true, Subjects: pii.NewSubjects(nil, value), Columns: columns}
		res, err := rewriter.Rewrite(req, io.NewSectionReader(bytes.NewReader(old.Bytes()), 0, int64(old.Len())), &clean)
		s.must(err)
		for _, n := range res.Steps {
			found = found.Plus(n)
		}
		sum := fmt.Sprintf("crc32c-%08x", crc32.Checksum(clean.Bytes(), crc32.MakeTable(crc32.Castagnoli)))
		s.put("state/blobs/"+sum, clean.String())
		slices[i].Segments, segments = []checkpoint.Blob{{Digest: sum, Size: int64(clean.Len())}}, segments+clean.String()
	}
	var err error
	manifest["slices"], err = json.Marshal(slices)
	s.must(err)
	text, err := json.Marshal(manifest)
	s.must(err)
	s.put("state/checkpoint.json", string(text))
	return found, segments
}

// personalPlan returns a plan that follows the directories bids and asks. tags is applied to the "who" column.
func (s pipelineDir) personalPlan(steps, tags string) *plan.Plan {
	s.put("bid.odcs.yaml", `{apiVersion: v3.1.0, kind: DataContract, id: bid, version: 1.0.0, status: active, schema: [{name: bid, properties: [
  {name: lot, logicalType: integer, required: true}, {name: id, logicalType: integer, required: true}, {name: card, logicalType: integer},
  {name: who, logicalType: string, required: true, tags: [`+tags+`]}, {name: at, logicalType: timestamp, required: true}]}]}`)
	for _, source := range []string{"bids", "asks"} {
		if strings.Contains(steps, source) {
			steps = fmt.Sprintf("@source(\"file://%s/\", follow=true) @contract(\"bid.odcs.yaml\")\n\n%s", source, steps)
		}
	}
	return s.plan(withFastCheckpoints(steps + "\n\n@sink(\"file://out.csv\")\n\n@dlq(\"file://rejected.jsonl\")\n"))
}

// bidsOf returns one row for each person. Ann has ID 1, and Bob has ID 2.
func bidsOf(lot int, people ...string) (lines string) {
	for _, who := range people {
		lines += fmt.Sprintf(`{"lot":%d,"id":%d,"card":%[2]d,"who":"%s@x","at":%q}`+"\n", lot, who[0]%32, who, timestampAt(1))
	}
	return lines
}

// Ann is erased from every kind of state, and the run continues with the other people.
func TestForgettingInState(t *testing.T) {
	const hour = " @window(tumbling=1h, time=at)"
	for name, c := range map[string]struct {
		step, columns string
		searchColumn  string // the column to search for the value 1; if empty, Ann is found by her email address
		found         rewrite.StateCounts
		want          string
	}{
		"key":       {`"aggregate", key=[who], n="count()") @parallel(2)` + hour, "who,n", "", rewrite.StateCounts{Dropped: 1}, "bob@x,2 cy@x,1"},
		"number":    {`"aggregate", key=[lot, id], w="max(who)") @window(session=1h, time=at)`, "lot,w", "id", rewrite.StateCounts{Dropped: 2}, "1,bob@x 2,cy@x"},
		"group":     {`"aggregate", key=[lot], n="sum(id)", a="first(who)", z="last(lower(who))", d="count_distinct(who)")` + hour, "n,a,z,d", "", rewrite.StateCounts{Cleared: 5}, "5,***,bob@x,1 4,***,cy@x,1"},
		"options":   {`"aggregate", key=[], a="min_by(who, id)", s="string_agg(who, '+', where=lot > 0)", u="upper(first(who))")` + hour, "a,s,u", "", rewrite.StateCounts{Cleared: 4}, "***,bob@x+bob@x+cy@x,***"},
		"max_by":    {`"aggregate", key=[lot], w="max_by(id + 10, card)")` + hour, "w", "card", rewrite.StateCounts{Cleared: 1}, "12 13"},
		"bags":      {`"aggregate", key=[], l="list(id)", m="percentile(id, 0)", o="min(id - 1)")` + hour, "l,m,o", "id", rewrite.StateCounts{Cleared: 4}, `"[2,2,3]",2,0`},
		"null":      {`"aggregate", key=[], n="count()", c="first(card)")` + hour, "n,c", "card", rewrite.StateCounts{Cleared: 1}, "5,"},
		"not null":  {`"aggregate", key=[], i="first(id)")` + hour, "i", "id", rewrite.StateCounts{Left: 1}, "1"},
		"top":       {`"top", n=2, key=[lot], by=[id])` + hour, "who", "", rewrite.StateCounts{Dropped: 2}, "bob@x bob@x cy@x"},
		"distinct":  {`"distinct", key=[who], within=forever)`, "id", "", rewrite.StateCounts{Dropped: 1}, "1 2 3"},
		"rule":      {`"filter", where="id > 0") @quality("duplicateValues", column=who, mustBeLessThan=9)`, "id", "", rewrite.StateCounts{Dropped: 1}, "1 1 2 2 3"},
		"reference": {`"filter", from=asks, where="id > 0") @quality("reference", with=bids, on=who, within=1h, mustBeLessThan=9)`, "id", "", rewrite.StateCounts{Dropped: 1}, "2 3 4"},
		"left":      {`"join", with=asks, on=lot, within=[-1h, 1h], on_error=skip) @window(time=at)`, "who,asks_who", "", rewrite.StateCounts{Dropped: 2}, "bob@x,bob@x"},
		"lag":       {`"window", key=[lot], by=[at], w="lag(who)") @window(time=at)`, "who,w", "", rewrite.StateCounts{Dropped: 2}, "bob@x, bob@x,bob@x cy@x,"},
		"temporal":  {`"join", from=asks, with=bids, on=lot, asof="at >= bids_at", kind=left) @window(time=at)`, "who,bids_who", "", rewrite.StateCounts{Dropped: 2}, "bob@x,bob@x cy@x, dan@x,"},
		"latest":    {`"join", from=asks, with=bids, on=lot, latest=true, kind=left)`, "who,bids_who", "", rewrite.StateCounts{Dropped: 1}, "bob@x,bob@x cy@x, dan@x,"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, later, rows := newPipelineDir(t), "bids", 5
			if !strings.Contains(c.step, "from=") {
				c.step = strings.Replace(c.step, ",", ", from=bids,", 1)
			}
			if strings.Contains(c.step, "asks") {
				later, rows = "asks", 3
				s.put("asks/1.jsonl", bidsOf(9, "dan"))
			}
			steps := "@step(" + c.step + "\n\n@step(\"select\", fields=[" + c.columns + "])"
			s.put("bids/1.jsonl", bidsOf(1, "Ann", "bob")+bidsOf(2, "Ann"))
			for _, tags := range []string{"", "pii"} { // The pii tag is added after the rows are already in the state.
				r := s.start(s.personalPlan(steps, tags), local.Options{})
				r.await("bids", 3)
				r.end()
			}
			value := map[bool]string{true: "ann@x", false: "1"}[c.searchColumn == ""]
			found, segments := s.forget(value, strings.Fields(c.searchColumn)...)
			if found != c.found || strings.Contains(strings.ToLower(segments), "ann@x") {
				t.Errorf("counts = %+v, want %+v and no ann@x in the state; state = %q", found, c.found, segments)
			}
			if again, same := s.forget(value, strings.Fields(c.searchColumn)...); again != (rewrite.StateCounts{Left: c.found.Left}) || same != segments {
				t.Errorf("counts of the second search = %+v, want nothing removed and the state unchanged", again)
			}
			s.put(later+"/2.jsonl", bidsOf(1, "bob")+bidsOf(2, "cy"))
			r := s.start(s.personalPlan(steps, "pii"), drainOptions)
			r.await(later, rows)
			r.end()
			s.wantLines("out.csv", append(strings.Fields(c.want), c.columns)...)
		})
	}
}

func TestForgettingInHistory(t *testing.T) {
	s := newPipelineDir(t)
	s.put("bids/1.jsonl", bidsOf(1, "bob", "Ann")+bidsOf(2, "Ann"))
	p := s.personalPlan(`@step("window", from=bids, key=[lot], by=[at], a="lag(id)", b="lag(id, 2)") @window(time=at)`+"\n\n"+`@step("select", fields=[id, a, b])`, "pii")
	r := s.start(p, drainOptions)
	r.await("bids", 3)
	r.end()
	if found, segments := s.forget("ann@x"); found.Dropped != 2 || strings.Contains(segments, "Ann@x") {
		t.Errorf("counts = %+v, want 2 dropped rows; state = %q", found, segments)
	}
	s.put("bids/2.jsonl", strings.ReplaceAll(bidsOf(1, "cy")+bidsOf(2, "dan"), timestampAt(1), timestampAt(2)))
	r = s.start(p, drainOptions)
	r.await("bids", 5)
	r.end()
	s.wantLines("out.csv", "id,a,b", "2,,", "1,2,", "1,,", "3,2,", "4,,")
}
