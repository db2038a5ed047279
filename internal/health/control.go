package health

import (
	"fmt"

	v1 "github.com/runink/runink/api/runink/v1"
)

// NoLeader returns the problem of a cluster without a leader, given the status of one replica.
func NoLeader(replica *v1.ClusterStatusResponse) *v1.HealthProblem {
	return &v1.HealthProblem{
		Check: ControlPlane, Severity: Critical, Node: replica.AnsweredBy, Subject: "leader",
		Reason:  fmt.Sprintf("%s responds, but has no leader; that needs %d of the %d voting control nodes", replica.AnsweredBy, replica.Voters/2+1, replica.Voters),
		Advice:  "start or unlock the other control nodes, and check their consoles; only if they are lost for good, recover",
		Command: "runink cluster recover " + replica.AnsweredBy,
	}
}

// VotersAway returns a problem for each voter that does not respond to the leader.
func VotersAway(leader *v1.ClusterStatusResponse) (problems []*v1.HealthProblem) {
	for _, node := range leader.GetVotersAway() {
		problems = append(problems, &v1.HealthProblem{
			Check: ControlPlane, Severity: Critical, Node: node,
			Reason:  "a voting control node is unavailable: " + node,
			Advice:  "start " + node + "; only if it is lost for good, remove it and then add another control node",
			Command: "runink node remove " + node,
		})
	}
	return problems
}
