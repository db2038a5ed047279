package cluster

import (
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/feature"
)

func TestAllRunTasks(t *testing.T) {
	worker := func(state string, features ...string) *v1.Node {
		n := &v1.Node{State: state, Capacity: &v1.Resources{Memory: 1 << 30}, Labels: map[string]string{}}
		for _, name := range features {
			n.Labels[name] = "true"
		}
		return n
	}
	control, upgraded := &v1.Node{State: model.NodeControl}, worker(model.NodeReady, feature.NodeWorkers)
	for name, test := range map[string]struct {
		nodes []*v1.Node
		want  bool
	}{
		"upgraded workers":           {[]*v1.Node{control, upgraded}, true},
		"no workers":                 {[]*v1.Node{control}, false},
		"a lost worker":              {[]*v1.Node{upgraded, worker(model.NodeLost)}, true},
		"a worker without a network": {[]*v1.Node{worker(model.NodeReady)}, false},
	} {
		if got := allRunTasks(test.nodes); got != test.want {
			t.Errorf("%s: got %t, want %t", name, got, test.want)
		}
	}
}
