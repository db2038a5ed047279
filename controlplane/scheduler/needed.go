package scheduler

import (
	"maps"
	"slices"
	"strconv"
)

// mostFollowers bounds the groups that Needed adds to a queue.
const mostFollowers = 4096

// Needed returns the nodes on which waiting groups would start at once, or which would be kept for them. In st the nodes of
// asleep count as ready. Of those it returns at most most, and none that the groups can do without. more is as in Forecast.
// Needed uses up st and q.
func Needed(st *State, q *Queue, more map[string]Followers, asleep []string, most int) map[string]bool {
	q.addFollowers(more)
	asked, placed, _ := q.Pass(st)
	var groups []Group
	for _, g := range asked {
		if i := len(groups); i < len(placed) && placed[i].Run == g.Run && placed[i].Region == g.Region {
			groups = append(groups, g)
		}
	}
	needed, used := map[string]bool{}, nodesOf(placed)
	for _, n := range q.held {
		needed[n.Name] = true
	}
	for _, name := range asleep {
		if !used[name] {
			st.exclude(name, "asleep")
		}
	}
	woken := map[string]bool{}
	for _, name := range asleep {
		if len(woken) == most {
			break
		}
		if st.exclude(name, "asleep"); used[name] && !needed[name] {
			if without, unplaced := Place(st, groups); len(unplaced) == 0 {
				used = nodesOf(without)
			}
		}
		if used[name] || needed[name] {
			st.exclude(name, "")
			woken[name] = true
		}
	}
	maps.Copy(needed, used)
	for _, name := range asleep {
		needed[name] = woken[name]
	}
	return needed
}

func (q *Queue) addFollowers(more map[string]Followers) {
	left := mostFollowers
	for _, run := range slices.Sorted(maps.Keys(more)) {
		for _, w := range q.runs[run] {
			for i := 0; i < more[run].Count && left > 0; i, left = i+1, left-1 {
				next := w.group
				next.Run += "+" + strconv.Itoa(i)
				q.Add(w.at, next, true)
			}
		}
	}
}

func (s *State) exclude(name, why string) {
	if n := s.nodes[name]; n != nil {
		known := n.Node
		known.Excluded = why
		s.SetNode(known)
	}
}

func nodesOf(placed []Placement) map[string]bool {
	nodes := map[string]bool{}
	for _, p := range placed {
		for _, a := range p.Assign {
			nodes[a.Node] = true
		}
	}
	return nodes
}
