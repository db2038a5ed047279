package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/runink/runink/controlplane/barn"
)

// tally returns the number of voters, and by how many the available ones outnumber the others.
func tally(all []candidate) (voters, margin int) {
	for _, c := range all {
		if c.Voter {
			voters++
			margin += map[bool]int{true: 1, false: -1}[c.away == 0]
		}
	}
	return voters, margin
}

func TestVotersSettleAndKeepTheQuorum(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q := quorum{Voters: rapid.SampledFrom([]int32{0, 3, 4, 5}).Draw(t, "voters")}
		all := []candidate{{Member: barn.Member{ID: "leader", Voter: true, Leader: true}}}
		for i := range rapid.IntRange(0, 7).Draw(t, "followers") {
			member := barn.Member{ID: fmt.Sprint(i), Voter: rapid.Bool().Draw(t, "voter")}
			all = append(all, candidate{member, rapid.SampledFrom([]time.Duration{0, 0, 0, time.Second, time.Hour}).Draw(t, "away")})
		}
		before, margin := tally(all)
		if margin <= 0 {
			t.Skip("no quorum")
		}
		for steps := 0; ; steps++ {
			m, ok := q.nextChange(all)
			if !ok {
				break
			}
			all[slices.IndexFunc(all, func(c candidate) bool { return c.ID == m.ID })].Voter = !m.Voter
			if _, margin := tally(all); margin <= 0 || steps > len(all) || m.Leader {
				t.Fatalf("step %d leads to %v", steps, all)
			}
		}
		voters, _ := tally(all)
		hasSpare := slices.ContainsFunc(all, func(c candidate) bool { return !c.Voter && c.away == 0 })
		hasDeadVoter := slices.ContainsFunc(all, func(c candidate) bool { return c.Voter && c.away == time.Hour })
		if voters > q.maxVoters() || voters < min(before, minimumVoters) || hasSpare && (hasDeadVoter || voters < q.maxVoters()) {
			t.Fatalf("the result is %v", all)
		}
	})
}
