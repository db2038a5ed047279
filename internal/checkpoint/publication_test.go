package checkpoint

import (
	"fmt"
	"testing"
	"time"
)

// commitParts commits a checkpoint in which each of the slices has written a part of each sink.
func commitParts(t *testing.T, s *Stream, slices int, sinks ...string) {
	t.Helper()
	reports := make([]Report, slices)
	for i := range reports {
		reports[i].N = s.N + 1
		for _, sink := range sinks {
			reports[i].Parts = append(reports[i].Parts, Part{Block: sink, Rows: 1, Blob: Blob{Size: 10}})
		}
	}
	if err := s.Commit(time.Now(), nil, reports); err != nil {
		t.Fatal(err)
	}
}

func TestLimitsDoNotDivideACheckpoint(t *testing.T) {
	for config, want := range map[OutputConfig]int{{}: 60, {RollSize: 15}: 60, {RollSize: 700}: 120, {RollAfter: time.Hour}: 300} {
		s := &Stream{Outputs: map[string]*Output{"a": {OutputConfig: config}}}
		for s.Next("a") == nil {
			commitParts(t, s, 60, "a")
		}
		if got := len(s.Next("a").Parts); got != want {
			t.Errorf("%+v: the publication has %d parts, want %d", config, got, want)
		}
	}
}

func TestGroupPublishesOneCheckpointAtATime(t *testing.T) {
	s := &Stream{Outputs: map[string]*Output{"a": {}, "b": {}}}
	for _, sinks := range [][]string{{"a", "b"}, {"b"}, {"a", "b"}, {"a"}} {
		commitParts(t, s, 2, sinks...)
	}
	if err := s.MarkPublished(time.Now(), Receipt{Block: "a", Number: 1}); err != nil { // by a run without the group
		t.Fatal(err)
	}
	got := ""
	for next := s.Next("a", "b"); next != nil; next = s.Next("a", "b") {
		r := Receipt{Number: next.Number}
		for _, member := range next.Members {
			if r.Confirms(next) {
				t.Errorf("the incomplete receipt %+v confirms %+v", r, next)
			}
			receipt := Receipt{Block: member.Sink(), Number: member.Number}
			r.Members, got = append(r.Members, receipt), fmt.Sprint(got, receipt.Block, receipt.Number)
			if err := s.MarkPublished(time.Now(), receipt); err != nil {
				t.Fatal(err)
			}
		}
		got += ";"
		if !r.Confirms(next) || s.LastPublished("a", "b") != r.Number {
			t.Errorf("receipt %+v does not complete %+v", r, next)
		}
	}
	if want := "b1;b2;a2b3;a3;"; got != want {
		t.Errorf("published %s, want %s", got, want)
	}
}

// A replacement is held through a stop, until no slice is rereading.
func TestReplacementIsHeld(t *testing.T) {
	s := &Stream{Rereading: true, Outputs: map[string]*Output{"table": {}}}
	for i, rereading := range []bool{true, true, false} {
		if s.Next("table") != nil || s.Unpublished() || !s.Start(nil).Rereading {
			t.Fatalf("after %d checkpoints, the replacement is not held", i)
		}
		sink := Report{N: s.N + 1, SourcesStopped: true, Parts: []Part{{Block: "table", Rows: int64(i), Replaces: i == 0}}}
		source := Report{N: s.N + 1, SourcesStopped: i == 1, Rereading: rereading}
		if err := s.Commit(time.Now(), nil, []Report{sink, source}); err != nil {
			t.Fatal(err)
		}
		s.Outputs["table"].Rewrite(func(*Part, bool) {})
	}
	if p := s.Next("table"); p == nil || !p.Replaces() || len(p.Parts) != 3 || s.Rereading {
		t.Errorf("got %+v, want one replacement with all parts", p)
	}
}

func TestReopenMergesAFullQueue(t *testing.T) {
	s := &Stream{Outputs: map[string]*Output{"a": {}, "b": {}}}
	for s.Blocked() == "" {
		commitParts(t, s, 1, "a")
	}
	refused := s.Next("a", "b").Checkpoint
	for range 2 {
		s.Reopen(refused, "a", "b") // A publisher repeats its status.
		if s.Next("a", "b") != nil || !s.Unpublished() || NewRound(nil).Cut(s, time.Now()) != s.N+1 {
			t.Fatalf("checkpoint %d: want a cut, and no publication before it", s.N)
		}
		commitParts(t, s, 1, "a", "b")
	}
	s.Reopen(refused, "a", "b")
	a, b := s.Next("a"), s.Next("b")
	if a.Number != 1 || len(a.Parts) != MaxQueued+2 || b.Number != 1 || b.Checkpoint != a.Checkpoint || s.SeeksCorrection() {
		t.Errorf("got %+v and %+v, want one publication of each sink", a, b)
	}
}

func TestFinalCheckpointClosesReopenedParts(t *testing.T) {
	s := &Stream{Outputs: map[string]*Output{"a": {}}}
	commitParts(t, s, 1, "a")
	s.Reopen(1, "a")
	if err := s.Commit(time.Now(), nil, []Report{{N: 2, SourcesStopped: true}}); err != nil {
		t.Fatal(err)
	}
	if s.Next("a") == nil || s.CanReopen(2, "a") {
		t.Errorf("got %+v, want a publication that cannot be reopened", s.Outputs["a"])
	}
}
