package streamtest

import (
	"strings"
	"testing"
)

func TestInvalidStreamingPipelinesAreRejected(t *testing.T) {
	const out = "\n\n" + `@sink("file://out.jsonl")`
	for blocks, want := range map[string]string{
		`@step("select", fields=[key]) @quality("reference", with=in, on=key)` + out:    "within=1m",
		`@source("file://in/1.jsonl", name=one) @quality("reference", with=in, on=key)`: "cannot be checked against unbounded stream in",
		`@step("sort", by=[key])` + out:                                                            "use top",
		`@step("limit", n=3)` + out:                                                                "the input is unbounded",
		`@step("aggregate", key=[key], n="count()", ttl=1h)` + out:                                 "mode=upsert",
		`@step("aggregate", key=[], n="count()") @window(tumbling=1m)` + out:                       "@window requires time=",
		`@step("aggregate", key=[], n="count()") @window(tumbling=1m, time=key)` + out:             "not a time",
		`@step("aggregate", key=[], n="count()") @window(sliding=1m, every=7s, time=at)` + out:     "not a multiple",
		`@step("filter", where="true") @window(tumbling=1m, time=at)` + out:                        "does not support this kind of @window",
		`@sink("file://out.jsonl", delivery=at_least_once)`:                                        "files, which are written exactly once",
		`@sink("file://out.parquet", every=1m)`:                                                    "not implemented yet",
		`@source("file://in/1.jsonl", name=one, follow=true)` + out:                                "is a single file",
		`@source("file://in/1.jsonl", name=one)` + "\n\n" + `@step("union", from=[in, one])` + out: "would be emitted again",
	} {
		s := newPipelineDir(t)
		s.put("in/1.jsonl", events("a", 1))
		_, err := s.compile(`@source("file://in/", follow=true)` + "\n\n" + blocks + "\n\n" + `@dlq("file://rejected.jsonl")`)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\nwant %q, got %v", blocks, want, err)
		}
	}
}
