package apiserver

import (
	"slices"
	"sync"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services"
)

// Short names for the table below.
const (
	local         = service.ToAny
	leader        = service.ToLeader
	leaderOrStale = service.ToLeaderOrStale

	noHerd    = service.NoHerd
	inRequest = service.InRequest
	inHandler = service.InHandler
)

// rule is one row of the policy.
type rule service.Rule

func (r rule) allows(role Role) bool { return slices.Contains(r.Allow, role) }

// policy is the table of roles: who may call what. A method that is not in it is refused to
// everybody, and a test fails if a service of the protocol has such a method.
var policy = sync.OnceValue(func() map[string]rule {
	all := ownRules()
	for _, d := range services.All() {
		for method, r := range d.Rules {
			all[method] = rule(r)
		}
	}
	return all
})

// ownRules are the rows of the services in this package.
func ownRules() map[string]rule {
	var (
		everybody = service.Everybody()
		known     = []Role{Viewer, Runner, Admin, NodeRole, ControlRole, OperatorRole}
		people    = service.AtLeast(Viewer) // and only their own sessions
		view      = service.AtLeast(Viewer)
		run       = service.AtLeast(Runner)
		admin     = service.AtLeast(Admin)
		operator  = []Role{OperatorRole}
		nodes     = service.Nodes()
		machines  = []Role{NodeRole, ControlRole, OperatorRole}
		control   = []Role{ControlRole}
		newcomer  = []Role{Anonymous}
		netboot   = []Role{NetbootRole, ControlRole, OperatorRole} // a control node may have a service of its own
		blobIn    = []Role{Runner, Admin, NodeRole, ControlRole, OperatorRole}
	)
	return map[string]rule{
		v1.BootstrapService_Offer_FullMethodName:     {operator, local, noHerd},
		v1.BootstrapService_Bootstrap_FullMethodName: {operator, local, noHerd},

		v1.ClusterService_Status_FullMethodName:             {known, leaderOrStale, noHerd},
		v1.ClusterService_ListMembers_FullMethodName:        {machines, leader, noHerd},
		v1.ClusterService_RemoveMember_FullMethodName:       {operator, leader, noHerd},
		v1.ClusterService_TransferLeadership_FullMethodName: {operator, leader, noHerd},
		v1.ClusterService_GetRetention_FullMethodName:       {known, leader, noHerd},
		v1.ClusterService_SetRetention_FullMethodName:       {operator, leader, noHerd},
		v1.ClusterService_GetAddress_FullMethodName:         {operator, leader, noHerd},
		v1.ClusterService_SetAddress_FullMethodName:         {operator, leader, noHerd},
		v1.ClusterService_GetLogReceiver_FullMethodName:     {operator, leader, noHerd},
		v1.ClusterService_SetLogReceiver_FullMethodName:     {operator, leader, noHerd},
		v1.ClusterService_GetAuthority_FullMethodName:       {operator, leader, noHerd},
		v1.ClusterService_OfferAuthority_FullMethodName:     {operator, leader, noHerd},
		v1.ClusterService_RotateAuthority_FullMethodName:    {operator, leader, noHerd},
		v1.ClusterService_Snapshot_FullMethodName:           {operator, leader, noHerd},
		v1.ClusterService_Restore_FullMethodName:            {operator, leader, noHerd},

		v1.ClusterService_RotateSecrets_FullMethodName: {operator, leader, noHerd},
		v1.ClusterService_HoldKeys_FullMethodName:      {control, local, noHerd},
		v1.ClusterService_RecordRefusal_FullMethodName: {control, leader, noHerd},

		v1.JoinService_Clock_FullMethodName:   {everybody, local, noHerd},
		v1.JoinService_Join_FullMethodName:    {newcomer, leader, noHerd},
		v1.JoinService_Renew_FullMethodName:   {nodes, leader, noHerd},
		v1.JoinService_Certify_FullMethodName: {control, local, noHerd},

		v1.NodeService_List_FullMethodName:        {known, leaderOrStale, noHerd},
		v1.NodeService_Get_FullMethodName:         {known, leader, noHerd},
		v1.NodeService_Scrapes_FullMethodName:     {known, local, noHerd},
		v1.NodeService_Drain_FullMethodName:       {operator, leader, noHerd},
		v1.NodeService_Resume_FullMethodName:      {operator, leader, noHerd},
		v1.NodeService_Label_FullMethodName:       {operator, leader, noHerd},
		v1.NodeService_Upgrade_FullMethodName:     {operator, leader, noHerd},
		v1.NodeService_Remove_FullMethodName:      {operator, leader, noHerd},
		v1.NodeService_CreateToken_FullMethodName: {operator, leader, noHerd},
		v1.NodeService_ListTokens_FullMethodName:  {operator, leader, noHerd},
		v1.NodeService_RevokeToken_FullMethodName: {operator, leader, noHerd},

		v1.MachineService_List_FullMethodName:   {operator, leader, noHerd},
		v1.MachineService_Admit_FullMethodName:  {operator, leader, noHerd},
		v1.MachineService_Forget_FullMethodName: {operator, leader, noHerd},
		v1.MachineService_Boot_FullMethodName:   {netboot, leader, noHerd},

		v1.HerdService_Put_FullMethodName:    {operator, leader, noHerd},
		v1.HerdService_Get_FullMethodName:    {known, leader, inHandler},
		v1.HerdService_List_FullMethodName:   {known, leader, inHandler},
		v1.HerdService_Delete_FullMethodName: {operator, leader, noHerd},
		v1.HerdService_Egress_FullMethodName: {admin, leader, inRequest},
		v1.HerdService_Mask_FullMethodName:   {admin, leader, inRequest},

		v1.IdentityService_WhoAmI_FullMethodName:         {everybody, leader, noHerd},
		v1.IdentityService_CanI_FullMethodName:           {everybody, leader, noHerd},
		v1.IdentityService_WhoCan_FullMethodName:         {admin, leader, inRequest},
		v1.IdentityService_CreateKey_FullMethodName:      {admin, leader, inRequest},
		v1.IdentityService_ListKeys_FullMethodName:       {admin, leader, inRequest},
		v1.IdentityService_RevokeKey_FullMethodName:      {admin, leader, inHandler},
		v1.IdentityService_ListOperators_FullMethodName:  {operator, leader, noHerd},
		v1.IdentityService_PutOperator_FullMethodName:    {operator, leader, noHerd},
		v1.IdentityService_RevokeOperator_FullMethodName: {operator, leader, noHerd},

		v1.LoginService_Begin_FullMethodName:         {everybody, leader, noHerd},
		v1.LoginService_Finish_FullMethodName:        {everybody, leader, noHerd},
		v1.LoginService_Renew_FullMethodName:         {everybody, leader, noHerd},
		v1.LoginService_Open_FullMethodName:          {operator, leader, noHerd},
		v1.LoginService_ListSessions_FullMethodName:  {people, leader, noHerd},
		v1.LoginService_RevokeSession_FullMethodName: {people, leader, noHerd},
		v1.LoginService_GetProvider_FullMethodName:   {everybody, leader, noHerd}, // the login page names it
		v1.LoginService_SetProvider_FullMethodName:   {operator, leader, noHerd},
		v1.LoginService_ListBindings_FullMethodName:  {operator, leader, noHerd},
		v1.LoginService_Bind_FullMethodName:          {operator, leader, noHerd},

		v1.SecretService_Put_FullMethodName:    {admin, leader, inRequest},
		v1.SecretService_List_FullMethodName:   {admin, leader, inRequest},
		v1.SecretService_Delete_FullMethodName: {admin, leader, inRequest},

		v1.AuditService_List_FullMethodName: {operator, leader, noHerd},

		v1.EventService_Watch_FullMethodName: {view, leader, inRequest},

		v1.SchedulerService_Decisions_FullMethodName: {operator, leader, noHerd},

		v1.RunService_Submit_FullMethodName:  {run, leader, inRequest},
		v1.RunService_Get_FullMethodName:     {view, leaderOrStale, inHandler},
		v1.RunService_List_FullMethodName:    {view, leaderOrStale, inRequest},
		v1.RunService_Watch_FullMethodName:   {view, leader, inHandler},
		v1.RunService_Cancel_FullMethodName:  {run, leader, inHandler},
		v1.RunService_Delete_FullMethodName:  {admin, leader, inHandler},
		v1.RunService_Explain_FullMethodName: {view, leader, inHandler},
		v1.RunService_Logs_FullMethodName:    {view, leader, inHandler},

		v1.ScheduleService_Put_FullMethodName:    {run, leader, inRequest},
		v1.ScheduleService_Get_FullMethodName:    {view, leader, inRequest},
		v1.ScheduleService_List_FullMethodName:   {view, leader, inRequest},
		v1.ScheduleService_Pause_FullMethodName:  {run, leader, inRequest},
		v1.ScheduleService_Resume_FullMethodName: {run, leader, inRequest},
		v1.ScheduleService_Delete_FullMethodName: {run, leader, inRequest},

		v1.AgentService_Session_FullMethodName:    {nodes, leader, noHerd},
		v1.AgentService_SliceGrant_FullMethodName: {nodes, leader, noHerd},
		v1.AgentService_PushLog_FullMethodName:    {nodes, leader, noHerd},
		v1.AgentService_StoreLog_FullMethodName:   {nodes, leader, noHerd},

		v1.ArtifactService_Stat_FullMethodName:      {known, local, noHerd},
		v1.ArtifactService_Upload_FullMethodName:    {blobIn, leader, inHandler},
		v1.ArtifactService_Download_FullMethodName:  {known, local, inHandler},
		v1.ArtifactService_Replicate_FullMethodName: {control, local, noHerd},

		v1.ArtifactService_OpenRejected_FullMethodName: {run, leader, inHandler},

		v1.GovernanceService_Lineage_FullMethodName:      {view, leader, inHandler},
		v1.GovernanceService_ListDatasets_FullMethodName: {view, leader, inHandler},
		v1.GovernanceService_OpenLineage_FullMethodName:  {view, leader, inHandler},
	}
}
