package schedules

import (
	"strings"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
)

// Event says what a changed key of this package's table means for people; nil if it is none of it, or the schedule
// only went on, which its runs tell. Cursor, time and who did it are the caller's to add.
func Event(e barn.Event) (*apiv1.Event, error) {
	rest, ok := strings.CutPrefix(e.Key, prefix)
	if !ok {
		return nil, nil
	}
	herd, name, _ := strings.Cut(rest, "/")
	out := &apiv1.Event{Kind: "schedule", Name: name, Herd: herd, State: "deleted"}
	if e.Deleted {
		return out, nil
	}
	s, err := decode(e.Value)
	if err != nil || !s.Changed.Equal(e.Time) {
		return nil, err
	}
	out.State, out.Message = s.state(), s.Stopped
	return out, nil
}
