package streamtest

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector/wire"
)

// changeLog is a fake external system that sends changes by key. It holds the pieces of each split.
type changeLog struct {
	local.Connectors
	splits [][]loggedPiece
}

type loggedPiece struct {
	wire.PieceHead
	data       []byte
	unfinished bool // the piece has no position
}

// pieceOf returns a piece with one list of changes for each table. "k=v" puts a row, and "k" deletes it.
func pieceOf(consistent bool, tables ...string) (p loggedPiece) {
	p.Consistent, p.Sections = consistent, &[]wire.Section{}
	for _, changes := range tables {
		start := len(p.data)
		for text := range strings.FieldsSeq(changes) {
			key, value, put := strings.Cut(text, "=")
			c := wire.Change{Kind: wire.Delete, Key: []byte(key)}
			if put {
				c.Kind, c.Row = wire.Put, fmt.Appendf(nil, `{"k":%q,"v":%q}`, key, value)
			}
			p.data = c.Append(p.data)
		}
		*p.Sections = append(*p.Sections, wire.Section{Size: len(p.data) - start})
	}
	return p
}

// Source implements local.Connectors.
func (l *changeLog) Source(*plan.Block, string) (files.Source, error) {
	return changeReader{splits: l.splits}, nil
}

type changeReader struct {
	files.Source
	splits [][]loggedPiece
}

// Feed implements streaming.Feeder.
func (r changeReader) Feed(ctx context.Context, from wire.Stream, _ <-chan map[string]string, emit func(wire.PieceHead, []byte) error) error {
	var names []string
	var pieces []loggedPiece
	for split := from.Copy; split < len(r.splits); split += max(from.Copies, 1) {
		name := strconv.Itoa(split)
		first, err := strconv.Atoi(cmp.Or(from.From[name], "0"))
		if err != nil {
			return err
		}
		names = append(names, name)
		for i, p := range r.splits[split][first:] {
			p.Split = name
			if !p.unfinished {
				p.Position = strconv.Itoa(first + i + 1)
			}
			pieces = append(pieces, p)
		}
	}
	for _, p := range slices.Insert(pieces, 0, loggedPiece{PieceHead: wire.PieceHead{Splits: &names}}) {
		if err := emit(p.PieceHead, p.data); err != nil {
			return err
		}
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// start runs a pipeline that writes the changes of the given sources to out.csv. Several sources share a feed.
func (l *changeLog) start(s pipelineDir, copies int, sources ...string) *activeRun {
	s.Helper()
	s.put("row.odcs.yaml", `{apiVersion: v3.1.0, kind: DataContract, id: row, version: 1.0.0, status: active, schema: [{name: row, properties: [
  {name: k, logicalType: string, tags: [pii]}, {name: v, logicalType: string}, {name: op, logicalType: string}]}]}`)
	blocks, changes := "", &plan.Changes{Operation: "op", Keyed: true}
	for _, name := range sources {
		s.put(name+".jsonl", "")
		blocks += fmt.Sprintf("@source(\"file://%s.jsonl\", on_error=fail) @contract(\"row.odcs.yaml\") @parallel(%d)\n\n", name, copies)
	}
	if len(sources) > 1 {
		blocks += `@step("union", from=[` + strings.Join(sources, ", ") + "])\n\n"
		changes.Log = "log"
	}
	p := s.plan(blocks + `@sink("file://out.csv", on_error=fail)`)
	p.Stream = &plan.Stream{CheckpointInterval: pollInterval}
	for i := range p.Blocks {
		b := &p.Blocks[i]
		b.Flow = &plan.Flow{}
		if b.Kind == plan.KindSource {
			b.Connector, b.Flow.Changes = &plan.ConnectorInfo{Name: b.Name}, changes
		}
	}
	return s.start(p, local.Options{Connectors: l})
}

func TestCheckpointsDoNotDivideTransactions(t *testing.T) {
	const transactions = 1500
	s, l := newPipelineDir(t), &changeLog{splits: [][]loggedPiece{{pieceOf(true)}}}
	for n := range transactions {
		first := pieceOf(false, fmt.Sprint(n%7, "=", n))
		first.unfinished = true
		l.splits[0] = append(l.splits[0], first, pieceOf(false, "", fmt.Sprint(n%7, "=", n)))
	}
	for _, rows := range []int64{1, transactions / 2, transactions} {
		r := l.start(s, 1, "a", "b")
		r.waitUntil("more transactions", func(c *checkpoint.Stream) bool {
			if a, b := c.Counts["a"].Out, c.Counts["b"].Out; a != b || a > transactions {
				t.Errorf("checkpoint %d has %d rows of a and %d of b", c.N, a, b)
			}
			return c.Counts["a"].Out >= rows
		})
		r.crash()
	}
}

func TestStoredRowsFollowTheirSplits(t *testing.T) {
	s, l := newPipelineDir(t), &changeLog{splits: make([][]loggedPiece, 3)}
	want := []string{"k,v,op"}
	for run, copies := range []int{1, 2, 3, 1} {
		for split := range l.splits {
			l.splits[split] = append(l.splits[split], pieceOf(true, fmt.Sprintf("%d %[1]d=%d", split, run)))
			want = append(want, fmt.Sprintf("%d,%d,insert", split, run))
			if run > 0 {
				want = append(want, fmt.Sprintf("%d,%d,delete", split, run-1))
			}
		}
		r := l.start(s, copies, "a")
		r.await("a", len(want)-1)
		r.end()
	}
	s.wantLines("out.csv", want...)
}

func TestForgettingInAWithheldSnapshot(t *testing.T) {
	s, l := newPipelineDir(t), &changeLog{splits: [][]loggedPiece{{pieceOf(false, "ann@x=1 bob@x=1 cy@x=1")}}}
	r := l.start(s, 1, "a")
	r.waitUntil("a checkpoint with the rows", func(c *checkpoint.Stream) bool {
		if len(c.Slices) == 0 {
			return false
		}
		segment, err := os.ReadFile(filepath.Join(s.dir, "state", "blobs", c.Slices[0].Segments[0].Digest))
		return err == nil && strings.Contains(string(segment), "cy@x") // A later checkpoint may have removed the blob.
	})
	r.end()
	if found, segments := s.forget("ann@x"); found.Dropped != 1 || strings.Contains(segments, "ann@x") {
		t.Errorf("forget found %+v and left %q", found, segments)
	}
	l.splits[0] = append(l.splits[0], pieceOf(true, "cy@x"), pieceOf(false, "ann@x bob@x=2"))
	r = l.start(s, 1, "a")
	r.await("a", 2)
	r.end()
	s.wantLines("out.csv", "k,v,op", "bob@x,1,insert", "bob@x,2,update")
}
