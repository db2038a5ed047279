package runs

import (
	"fmt"
	"testing"
	"time"
)

func TestMassLossThreshold(t *testing.T) {
	for _, tt := range []struct {
		nodes int
		apart time.Duration
		want  int // the loss with which a mass loss begins; 0 for none
	}{{5, 0, 3}, {100, time.Second, 10}, {10_000, 0, 16}, {5, time.Hour, 0}} {
		m, got := newMassLoss(DefaultTiming(1)), 0
		for i := range min(tt.nodes, 100) {
			if m.add(fmt.Sprint(i), tt.nodes, time.Duration(i)*tt.apart) {
				got = i + 1
			}
		}
		if got != tt.want {
			t.Errorf("%d nodes, lost %v apart: a mass loss began with loss %d, want %d", tt.nodes, tt.apart, got, tt.want)
		}
	}
}

func TestMassLossPacesRequeues(t *testing.T) {
	m := newMassLoss(DefaultTiming(1))
	for _, node := range []string{"a", "b", "c"} {
		m.add(node, 5, 0)
	}
	m.forget("c")
	for _, step := range []struct {
		node string
		at   time.Duration
		want bool
	}{{"a", 0, true}, {"b", m.interval - 1, false}, {"c", 1, true}, {"b", m.interval, true}} {
		if got := m.mayRequeue(step.node, step.at); got != step.want {
			t.Errorf("mayRequeue(%s, %v) = %t", step.node, step.at, got)
		}
	}
}
