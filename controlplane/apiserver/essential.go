package apiserver

import (
	"path"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
)

// isEssential reports whether an RPC must work while all disks are nearly full: it stops or deletes something, keeps a
// node in the cluster, or helps to add space.
func isEssential(method string) bool {
	switch method {
	case v1.ClusterService_TransferLeadership_FullMethodName, v1.ClusterService_SetRetention_FullMethodName,
		v1.ClusterService_SetQuorum_FullMethodName, v1.ArtifactService_SetStore_FullMethodName,
		v1.NodeService_CreateToken_FullMethodName, v1.JoinService_Join_FullMethodName, v1.JoinService_Renew_FullMethodName,
		v1.MachineService_Boot_FullMethodName, v1.MachineService_Attest_FullMethodName, v1.MachineService_Readmit_FullMethodName,
		v1.IdentityService_RenewKey_FullMethodName, v1.ClusterService_RotateAuthority_FullMethodName:
		return true
	}
	verbs := []string{"Cancel", "Delete", "Drain", "Pause", "Remove", "Revoke", "Stop"}
	return slices.ContainsFunc(verbs, func(verb string) bool { return strings.HasPrefix(path.Base(method), verb) })
}
