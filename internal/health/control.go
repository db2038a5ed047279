package health

import (
	"fmt"
	"time"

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
		problems = append(problems, MemberAway(node))
	}
	return problems
}

// ExpiryWarning is how long before its expiry a credential that a person has to renew is reported.
const ExpiryWarning = 30 * 24 * time.Hour

// NodeCertificate returns a problem if a node is two hours late with the renewal of its certificate, which is due
// eight hours before the expiry.
func NodeCertificate(node string, expires, now time.Time) []*v1.HealthProblem {
	if expires.IsZero() || expires.Sub(now) >= 6*time.Hour {
		return nil
	}
	return []*v1.HealthProblem{{
		Severity: Critical, Node: node, Reason: "the certificate of " + node + " expires soon and has not been renewed",
		Advice: "the node's log has the reason", Command: "runink node support " + node,
	}}
}

// MemberAway returns the problem of a control node that does not respond to the leader.
func MemberAway(node string) *v1.HealthProblem {
	return &v1.HealthProblem{
		Check: ControlPlane, Severity: Critical, Node: node,
		Reason:  "a control node is unavailable: " + node,
		Advice:  "start " + node + ", or check its console; only if it is lost for good, remove it and then add another control node",
		Command: "runink node remove " + node,
	}
}
