package notices

import (
	"testing"
	"time"
)

// A run that never ends is not late. That it falls behind is told once, and again when it has caught up in between.
func TestBehindIsToldOnce(t *testing.T) {
	s, now := Settings{Herd: "h", On: []string{Late, Behind}, Late: time.Minute}, time.Now()
	var before told
	for i, c := range []struct {
		behind  string
		notices int
	}{{"", 0}, {"its lag grows", 1}, {"its lag grows", 0}, {"", 0}, {"a sink is away", 1}} {
		p := s.lasts(before, []Run{{ID: "r", Herd: "h", Endless: true, Behind: c.behind}}, now.Add(time.Duration(i)*time.Hour))
		if before = p.Told; len(p.Notices) != c.notices || c.notices > 0 && (p.Notices[0].Kind != Behind || p.Notices[0].Reason != c.behind) {
			t.Errorf("look %d: %+v", i, p.Notices)
		}
	}
}
