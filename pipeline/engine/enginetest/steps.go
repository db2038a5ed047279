package enginetest

import (
	"fmt"
	"strings"
)

// Contracts is the source of the ./contracts package for the pipelines that tests compile. Trip describes the rows
// of Data.
const Contracts = `package contracts

import "time"

type Trip struct {
	ID    int64 ` + "`contract:\"required,min=0\"`" + `
	City  string ` + "`contract:\"pattern=^[A-Z]{3}$\"`" + `
	Delay float64 ` + "`contract:\"max=500\"`" + `
	At    time.Time ` + "`contract:\"layout=2006/01/02 15:04\"`" + `
	Kind  *string ` + "`contract:\"enum=bus|rail\"`" + `
	Late  bool
	Seats uint16
}

type Person struct {
	Who   string
	Level int64
	Nick  *string
}

type Sale struct {
	ID     int64
	Name   string
	Amount *float64
	Day    time.Time
	Paid   bool
}
`

// Steps returns a pipeline that applies every built-in step to the rows of Data, reading trips.jsonl and writing
// out/*. If split is set, each step gets different resource requirements, so that it becomes a separate slice.
func Steps(split bool) string {
	const dsl = `@source("file://trips.jsonl", on_error=dlq) @contract("contracts.Trip")

@step("sort", from="trips", by=["kind", "-delay", "late", "-at", "city"])@

@sink("file://out/sorted.csv", from="sort")

@step("limit", from="sort", n=5000)@

@sink("file://out/first.csv", from="limit")

@step("rename", from="trips", delay="seats", seats="delay", sort="kind")@

@sink("file://out/renamed.csv", from="rename")

@step("distinct", from="trips", key=["kind", "seats", "late"])@

@sink("file://out/distinct_rows.jsonl", from="distinct")

@step("select", name="short", from="trips", fields=["kind", "late", "delay"])@

@step("derive", name="rounded", from="short", delay="round(delay / 20)")@

@step("distinct", name="whole", from="rounded")@

@sink("file://out/whole_rows.jsonl", from="whole")

@step("select", name="other", from="distinct", fields=["delay", "kind", "late"])@

@step("select", name="late", from="trips", fields=["late", "delay"])@

@step("derive", name="kindless", ` + "`kind`" + `="'none'")@

@step("union", from=["other", "whole", "short", "kindless"])@

@sink("file://out/both.csv", from="union")

@step("distinct", name="cities", from="trips", key="city")@

@step("filter", name="Big-places", from="cities", where="seats > 20")@

@step("join", name="inner", from="trips", with="Big-places", on="city")@

@sink("file://out/inner_join.csv", from="inner")

@step("join", name="left", from="trips", with="Big-places", on=["city=city", "kind"], kind=left)@

@sink("file://out/left_join.jsonl", from="left")

@step("join", name="semi", from="trips", with="Big-places", on=["city", "kind"], kind=semi)@

@sink("file://out/semi_join.csv", from="semi")

@step("join", name="anti", from="trips", with="Big-places", on=["kind", "city"], kind=anti)@

@sink("file://out/anti_join.csv", from="anti")

@step("sample", name="tenth", from="trips", fraction=0.1, seed=7)@

@sink("file://out/tenth_of_rows.csv", from="tenth")

@step("sample", name="hundred", from="inner", n=100)@

@sink("file://out/hundred_rows.csv", from="hundred")

@step("sample", name="some", from="sort", fraction=0.3)@

@sink("file://out/some_rows.csv", from="some")

@step("cast", name="text", from="trips", id="string", delay="string", at="string", late="string", seats="string")@

@sink("file://out/text_rows.csv", from="text")

@step("cast", name="back", from="text", id="uint32", delay="float32", at="time", late="bool", seats="int8")@

@sink("file://out/cast_back.csv", from="back")

@step("cast", name="narrow", from="back", id="int16", delay="string", late="uint8", seats="float64")@

@step("cast", name="fails", from="rename", seats="int8", delay="int64", sort="bool")@

@sink("file://out/narrow_rows.jsonl", from="narrow")

@sink("file://out/fewer_rows.jsonl", from="fails", on_error=skip)

@step("aggregate", name="stats", from="trips", key=["late", "city"], n="count()", kinds="count_distinct(kind)", delays="count_distinct(delay)",
  times="count_distinct(at)", middle="median(delay)", most="percentile(seats, 0.9)", spread="stddev(delay / 3)", one="first(kind)", other="last(kind)",
  begin="first(at)", end="last(seats)", ever="last(late)", yet="sum(seats % 7)")@

@sink("file://out/stats_rows.jsonl", from="stats")

@dlq("file://out/bad.jsonl")
`
	var b strings.Builder
	for i, part := range strings.SplitAfter(dsl, ")@\n") {
		head, cut := strings.CutSuffix(part, "@\n")
		b.WriteString(head)
		if cut && split {
			fmt.Fprintf(&b, " @requires(cpu=%dm)", 200+i)
		}
		if cut {
			b.WriteByte('\n')
		}
	}
	return b.String()
}
