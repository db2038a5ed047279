package agent

import (
	"fmt"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/slice/keeper"
)

// connectJob gives a job its network and the names of its nodes.
func (t *attempt) connectJob(_ *apiv1.SliceAssignment, _ *apiv1.JobLaunch, ls *keeper.LaunchSpec) error {
	ls.Host.Hosts = fmt.Sprintf("127.0.0.1 localhost\n::1 localhost\n127.0.0.1 %s\n", t.a.cfg.Node)
	return nil
}
