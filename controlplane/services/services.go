// Package services lists the API services. Each service has its own subdirectory. docs/develop/adding-services.md
// explains how to add one.
package services

import (
	"github.com/runink/runink/controlplane/address"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/accounts"
	"github.com/runink/runink/controlplane/services/agents"
	"github.com/runink/runink/controlplane/services/annotations"
	"github.com/runink/runink/controlplane/services/audit"
	"github.com/runink/runink/controlplane/services/backups"
	"github.com/runink/runink/controlplane/services/blobs"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/controlplane/services/checks"
	"github.com/runink/runink/controlplane/services/cluster"
	"github.com/runink/runink/controlplane/services/configuration"
	"github.com/runink/runink/controlplane/services/decisions"
	"github.com/runink/runink/controlplane/services/diagnosis"
	"github.com/runink/runink/controlplane/services/events"
	"github.com/runink/runink/controlplane/services/forgetting"
	"github.com/runink/runink/controlplane/services/gauges"
	"github.com/runink/runink/controlplane/services/herds"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/controlplane/services/lineage"
	"github.com/runink/runink/controlplane/services/llm"
	"github.com/runink/runink/controlplane/services/login"
	"github.com/runink/runink/controlplane/services/machines"
	"github.com/runink/runink/controlplane/services/nodes"
	"github.com/runink/runink/controlplane/services/notices"
	"github.com/runink/runink/controlplane/services/openlineage"
	"github.com/runink/runink/controlplane/services/pipelines"
	"github.com/runink/runink/controlplane/services/power"
	"github.com/runink/runink/controlplane/services/push"
	"github.com/runink/runink/controlplane/services/queries"
	"github.com/runink/runink/controlplane/services/rights"
	"github.com/runink/runink/controlplane/services/rollouts"
	"github.com/runink/runink/controlplane/services/schedules"
	"github.com/runink/runink/controlplane/services/secrets"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/controlplane/services/slicetokens"
	"github.com/runink/runink/controlplane/services/streams"
	"github.com/runink/runink/controlplane/services/systems"
	"github.com/runink/runink/controlplane/services/tables"
	"github.com/runink/runink/controlplane/services/traces"
	"github.com/runink/runink/controlplane/services/utilization"
)

// All returns the services of one replica. This list is the only place where they are registered. Every replica,
// including one that runs another release, calls the services in this order, so add new services at the end.
func All(externalAddress *address.Manager) service.Set {
	datasets := new(catalog.Server)
	return service.Set{
		secrets.Service(),
		pipelines.Service(datasets.Warnings),
		blobs.Service(),
		schedules.Service(datasets.Warnings),
		lineage.Service(datasets.FreshView),
		accounts.Service(),
		annotations.Service(),
		catalog.Service(datasets),
		forgetting.Service(),
		gauges.Service(),
		jobs.Service(),
		jobs.StepService(llm.RouteToProvider),
		llm.Service(),
		notices.Service(),
		openlineage.Service(),
		site.Service(),
		slicetokens.Service(),
		systems.Service(),
		traces.Service(),
		agents.Service(),
		audit.Service(),
		cluster.Service(externalAddress),
		decisions.Service(),
		events.Service(),
		herds.Service(),
		login.Service(),
		machines.Service(),
		nodes.Service(),
		rights.Service(),
		streams.Service(),
		power.Service(),
		diagnosis.Service(),
		push.Service(),
		utilization.Service(),
		checks.Service(),
		backups.Service(cluster.CheckBackupAllowed),
		rollouts.Service(),
		configuration.Service(),
		tables.Service(),
		queries.Service(forgetting.Revision),
	}
}
