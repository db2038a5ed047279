package runs

import (
	"fmt"
	"strings"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/mapsx"
)

// Event converts a change to one of this package's keys into a user-facing event. It returns nil if the key belongs
// to another package or the change is of no interest to users. command is the kind of the command that made the
// change. The caller fills in the cursor, time and principal.
//
// Even a minor change, such as an increase in a slice's row counts, produces an event. To skip such a change, Event
// would have to know which events the reader has already seen. A resumed event stream would then differ from an
// uninterrupted one.
func Event(r barn.Reader, e barn.Event, command string) (*apiv1.Event, error) {
	switch key := e.Key; {
	case command == lifecycle.CmdCheckpoint, command == lifecycle.CmdJoinParts: // these only change the parts of outputs
		return nil, nil
	case strings.HasPrefix(key, model.NodePrefix):
		if e.Deleted || command == lifecycle.CmdPlace { // CmdPlace only advances the node's address counter
			return nil, nil
		}
		ns, err := barn.DecodeEvent[model.NodeState](e)
		return nodeEvent(strings.TrimPrefix(key, model.NodePrefix), &ns), err
	case strings.HasPrefix(key, model.StatePrefix):
		st, err := barn.DecodeEvent[model.State](e)
		if err != nil {
			return nil, err
		}
		id := strings.TrimPrefix(key, model.StatePrefix)
		spec, _, err := barn.Get[model.Spec](r, model.SpecPrefix+id)
		out := &apiv1.Event{Kind: "run", Name: id, Herd: spec.Herd, State: st.Phase, Message: spec.Name}
		if e.Deleted {
			out.State = "deleted"
		}
		if st.Reason != "" {
			out.Message += ": " + st.Reason
		}
		return out, err
	case strings.HasPrefix(key, model.SlicePrefix):
		s, err := barn.DecodeEvent[model.SliceState](e)
		if err != nil {
			return nil, err
		}
		name := strings.TrimPrefix(key, model.SlicePrefix)
		run, _, _ := strings.Cut(name, "/")
		spec, _, err := barn.Get[model.Spec](r, model.SpecPrefix+run)
		out := &apiv1.Event{Kind: "slice", Name: name, Herd: spec.Herd, State: s.Phase, Message: sliceMessage(&s)}
		if e.Deleted {
			out.State, out.Message = "deleted", ""
		}
		return out, err
	}
	return nil, nil
}

func nodeEvent(name string, ns *model.NodeState) *apiv1.Event {
	out := &apiv1.Event{Kind: "node", Name: name, State: ns.State, Message: ns.Reason}
	if ns.Sleep.Phase != "" {
		out.State, out.Message = ns.DisplayState(), ""
	} else if ns.IsDraining() {
		out.State, out.Message = "draining", ns.WhyDraining()
	}
	if out.Message == "" && len(ns.Labels) > 0 {
		var l []string
		for k, value := range mapsx.Sorted(ns.Labels) {
			l = append(l, k+"="+value)
		}
		out.Message = "labels " + strings.Join(l, ",")
	}
	return out
}

func sliceMessage(s *model.SliceState) string {
	var parts []string
	if s.Node != "" {
		parts = append(parts, "on "+s.Node)
	}
	if s.Host != "" {
		parts = append(parts, "in the process of "+s.Host)
	}
	if s.Epoch > 1 {
		parts = append(parts, fmt.Sprintf("attempt %d", s.Epoch))
	}
	var rows int64
	for _, c := range s.Counts {
		rows = max(rows, c.In, c.Out)
	}
	if rows > 0 {
		parts = append(parts, fmt.Sprintf("%d rows", rows))
	}
	if x := s.Exit; x != nil {
		parts = append(parts, x.Reason)
		if x.Message != "" && x.Reason != model.ExitSuccess {
			parts[len(parts)-1] += ": " + x.Message
		}
	}
	return strings.Join(parts, ", ")
}
