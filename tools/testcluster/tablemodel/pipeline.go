// Package tablemodel describes pipelines between tables for tests whose slices run no engine, and computes what their tables
// must contain.
package tablemodel

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// TextParam is the parameter that holds Pipeline.Text.
const TextParam = "text"

// daysBackParam is the parameter that holds Pipeline.DaysBack, which is negative with ReadsOwnPast.
const daysBackParam = "days_back"

func (p Pipeline) daysBack() string {
	if p.ReadsOwnPast {
		return strconv.Itoa(-p.DaysBack)
	}
	return strconv.Itoa(p.DaysBack)
}

// Pipeline describes a plan with one slice. Besides its tables, it has the source "in" and the sink "out", which are files.
type Pipeline struct {
	Name, Text       string
	File             string // that the source "in" reads, if not in.jsonl
	Reads, Writes    []string
	Version          int // that the sources read
	Appends          bool
	Column           plan.Field // the default is a string named a
	On               []string
	Times, TimesZone string
	Partitioned      *plan.Partitioning
	// DaysBack is the number of days before its partition that a daily run needs. With ReadsOwnPast, it needs them from its own table.
	DaysBack     int
	ReadsOwnPast bool
}

// Plan returns the plan, in which every sink derives from every source.
func (p Pipeline) Plan() *plan.Plan {
	if p.Column.Name == "" {
		p.Column = plan.Field{Name: "a", Type: "string"}
	}
	out := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	out.Version, out.Params = 5, []plan.Param{{Name: TextParam, Type: "string", Default: p.Text}}
	out.Schemas["row"] = plan.Schema{Name: "row", Fields: []plan.Field{p.Column}}
	if p.File != "" {
		out.Blocks[0].URI = "file://" + p.File
	}
	if p.Name != "" {
		out.Name = p.Name
	}
	if p.On != nil || p.Times != "" {
		out.Schedule = &plan.Schedule{Times: p.Times, Zone: p.TimesZone, On: p.On, Missed: plan.MissedRun, Overlap: plan.OverlapWait}
	}
	sources, sinks := []plan.Block{out.Blocks[0]}, []plan.Block{out.Blocks[1]}
	if p.ReadsOwnPast {
		p.Reads = append(slices.Clip(p.Reads), p.Name)
	}
	for _, name := range p.Reads {
		sources = append(sources, plan.Block{Name: "from-" + name, Kind: plan.KindSource, URI: plan.TableScheme + name, Format: "parquet", Out: "row", TableVersion: p.Version})
	}
	for _, name := range p.Writes {
		sinks = append(sinks, plan.Block{Name: "to-" + name, Kind: plan.KindSink, URI: plan.TableScheme + name, Format: "parquet", In: []string{"row"}, Appends: p.Appends})
	}
	if out.Partitioned = p.Partitioned; p.Partitioned != nil {
		out.Params = append(out.Params, plan.PartitionParamDeclarations()...)
		limitToPartition(sinks[1:])
		if p.DaysBack == 0 {
			limitToPartition(sources[1:])
		} else {
			p.addDaysBack(out)
		}
	}
	out.Blocks, out.Edges, out.Slices[0].Blocks = append(sources, sinks...), nil, nil
	for _, b := range out.Blocks {
		out.Slices[0].Blocks = append(out.Slices[0].Blocks, b.Name)
	}
	for _, source := range sources {
		for _, sink := range sinks {
			out.Edges = append(out.Edges, plan.Edge{ID: len(out.Edges), From: source.Name, To: sink.Name, Schema: "row"})
		}
	}
	return out
}

func (p Pipeline) addDaysBack(out *plan.Plan) {
	out.Params = append(out.Params, plan.Param{Name: daysBackParam, Type: "string", Default: p.daysBack()})
	out.PartitionInputs = plan.PartitionInputs{Reach: map[string]map[string]plan.Reach{}, InOrder: p.ReadsOwnPast, RerunsLater: p.ReadsOwnPast}
	for _, name := range p.On {
		out.PartitionInputs.Reach[name] = map[string]plan.Reach{"a": {Before: p.DaysBack}}
	}
}

func limitToPartition(blocks []plan.Block) {
	for i := range blocks {
		blocks[i].Range = &plan.TimeRange{Column: "a", From: plan.ParamStart, To: plan.ParamEnd}
	}
}

// CheckIdle returns an error if the pipeline's schedule has anything to do, except wait for an input that nothing is about to write.
func CheckIdle(ctx context.Context, schedules v1.ScheduleServiceClient, herd string, p Pipeline) error {
	const lacksInput = " to be written"
	s, err := schedules.Get(ctx, &v1.GetScheduleRequest{Herd: herd, Name: p.Name})
	if err != nil || s.Reason == "" || strings.HasSuffix(s.Reason, lacksInput) {
		return err
	}
	if p.Partitioned == nil {
		return fmt.Errorf("%s: %s", p.Name, s.Reason)
	}
	resp, err := schedules.ListPartitions(ctx, &v1.ListSchedulePartitionsRequest{Herd: herd, Name: p.Name, Unfinished: true})
	for _, partition := range resp.GetPartitions() {
		if !strings.HasSuffix(partition.Reason, lacksInput) {
			return fmt.Errorf("%s: %v", p.Name, partition)
		}
	}
	return err
}
