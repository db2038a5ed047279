package rollout

import "slices"

// A large site has lost and briefly unhealthy nodes every day, and a stop discards all drains. So after a node's soak
// time, its trouble is blamed on the rollout only within these limits.
const (
	healthWatchSeconds = 3600 // after its restart, for an unhealthy node
	maxLostPercent     = 20   // of the restarted workers; below this, lost nodes are ignored
	suspectSeconds     = 120  // until then, the trouble only delays further restarts
)

// isEvidence reports whether the node's health says something about the target.
func isEvidence(s *Step) bool { return s.Phase == Done && s.Order != "" && !s.WasUnhealthy }

// IsWatched reports whether the node has restarted so recently that bad health is blamed on the rollout.
func IsWatched(s *Step, now int64) bool { return isEvidence(s) && now-s.Since <= healthWatchSeconds }

// observeHealth judges the nodes that have restarted.
func (d *decision) observeHealth() {
	restarted := slices.DeleteFunc(d.inPhase(Done), func(s *Step) bool {
		n, exists := d.Nodes[s.Name]
		return !exists || !isEvidence(s) || d.isHeldElsewhere(n) || IsFinished(d.r)
	})
	workers, lost := 0, 0
	for _, s := range restarted {
		switch n := d.Nodes[s.Name]; {
		case IsControl(n.Node) && n.State == "lost": // one missed probe is enough for that, so it is not a failure
			d.lostControl = s.Name
		case IsControl(n.Node), n.Cordoned:
		case n.State == "lost":
			lost++
			workers++
		default:
			workers++
		}
	}
	manyLost := 100*lost > maxLostPercent*workers && len(d.inPhase(Pending, Draining)) > 0
	for _, s := range restarted {
		n, age := d.Nodes[s.Name], d.Now-s.Since
		isLost, soaking := n.State == "lost" && !IsControl(n.Node), age <= d.r.Limits.SoakSeconds
		blamed := isLost && (soaking || manyLost) || n.isUnhealthy() && (soaking || IsWatched(s, d.Now))
		switch {
		case !blamed:
		case soaking || d.Now >= max(n.LastChange.GetSeconds(), d.Since)+suspectSeconds:
			d.move(s, Failed, "became "+n.State+" after its restart")
		default:
			d.suspects++
		}
	}
}
