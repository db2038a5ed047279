package configuration_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services"
	"github.com/runink/runink/controlplane/services/configuration"
)

// coveredBy lists the methods that each section stands for.
var coveredBy = map[string]string{
	"herds":             "HerdService/Put HerdService/Delete HerdService/Egress HerdService/Mask",
	"secrets":           "SecretService/Put",
	"secret_limits":     "SecretService/Limit",
	"service_accounts":  "AccountService/Put AccountService/Delete",
	"login":             "LoginService/SetProvider",
	"role_bindings":     "LoginService/Bind",
	"node_labels":       "NodeService/Label",
	"site":              "SiteService/Put SiteService/Delete",
	"mail":              "NoticeService/SetMail",
	"notifications":     "NoticeService/Put NoticeService/Delete",
	"llm_providers":     "LLMService/PutProvider LLMService/DeleteProvider",
	"lineage_endpoints": "OpenLineageService/SetEndpoint",
	"retention":         "ClusterService/SetRetention",
	"quorum":            "ClusterService/SetQuorum",
	"backups":           "BackupService/Set",
	"logs":              "ClusterService/SetLogReceiver",
	"traces":            "TraceService/SetReceiver",
	"machines":          "MachineService/Admit MachineService/Forget",
	"boot_programs":     "MachineService/AllowProgram MachineService/ForbidProgram",
	"bmcs":              "PowerService/PutBMC PowerService/DeleteBMC",
}

// notConfiguration lists the other methods of operators and admins, by the reason why no section covers them.
var notConfiguration = map[string]string{
	"it changes nothing": "ClusterService/Snapshot ClusterService/SnapshotReplica ClusterService/OfferAuthority IdentityService/WhoCan QueryService/Log " +
		"JobService/Wait JobService/Priorities HealthService/Check HealthService/CheckReplica NoticeService/Test SchedulerService/Decisions ArtifactService/OpenRejected",
	"it is this service": "ConfigurationService/Export ConfigurationService/Apply",
	"it is an action on the control plane": "ClusterService/RemoveMember ClusterService/RebuildMember ClusterService/TransferLeadership " +
		"ClusterService/Restore ClusterService/Recover ClusterService/RotateAuthority ClusterService/RotateSecrets SliceTokenService/Rotate BackupService/Start",
	"it is an action on a machine, or changes a node's state": "NodeService/Drain NodeService/Resume NodeService/Upgrade NodeService/Remove " +
		"MachineService/Boot MachineService/Readmit PowerService/Switch PowerService/SetFirmware DiagnosisService/Reseal RolloutService/Start RolloutService/Change",
	"it issues or revokes a credential, which a file could not restore": "NodeService/CreateToken NodeService/RevokeToken IdentityService/CreateKey " +
		"IdentityService/RenewKey IdentityService/RevokeKey IdentityService/PutOperator IdentityService/RevokeOperator LoginService/Open SecretService/Delete",
	"it installs a certificate or opens an ACME account, which a diff must not do": "ClusterService/SetAddress",
	"it starts a migration of data": "ArtifactService/SetStore AnnotationService/SetStore",
	"it refers to uploaded files":   "SystemService/Put SystemService/Delete SystemService/PutExtension SystemService/DeleteExtension",
	"it changes data or usage, and not a setting": "ForgettingService/Forget ForgettingService/Reapply CatalogService/Delete CatalogService/SetTerm AnnotationService/Delete " +
		"RunService/Delete StreamService/Delete StreamService/Release SiteService/ImportUsage TableService/Drop",
}

// TestEverySettingIsCovered fails when a service gains a method for operators or admins that is not classified above.
func TestEverySettingIsCovered(t *testing.T) {
	var classified []string
	for _, table := range []map[string]string{coveredBy, notConfiguration} {
		for _, methods := range table {
			classified = append(classified, strings.Fields(methods)...)
		}
	}
	isRead := regexp.MustCompile(`/(Get|List)`)
	for fullName, rule := range services.All(nil).Policy() {
		method := strings.TrimPrefix(fullName, "/runink.v1.")
		isPrivileged := rule.Allows(service.Operator) && !rule.Allows(service.Runner)
		if isPrivileged && !isRead.MatchString(method) && !slices.Contains(classified, method) {
			t.Errorf("%s is neither covered by a section of the configuration, nor listed in notConfiguration", method)
		}
	}
	for _, s := range configuration.Sections() {
		if top, _, _ := strings.Cut(s.Name, "."); coveredBy[top] == "" {
			t.Errorf("the section %s is missing from coveredBy", s.Name)
		}
	}
	for section := range coveredBy {
		if _, err := configuration.SectionsNamed([]string{section}); err != nil {
			t.Error(err)
		}
	}
}
