// Package services lists the API services that have a folder of their own below it. docs/develop/adding-services.md shows how
// to add one.
package services

import (
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/accounts"
	"github.com/runink/runink/controlplane/services/annotations"
	"github.com/runink/runink/controlplane/services/catalog"
	"github.com/runink/runink/controlplane/services/forgetting"
	"github.com/runink/runink/controlplane/services/gauges"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/controlplane/services/llm"
	"github.com/runink/runink/controlplane/services/notices"
	"github.com/runink/runink/controlplane/services/openlineage"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/controlplane/services/slicetokens"
	"github.com/runink/runink/controlplane/services/systems"
	"github.com/runink/runink/controlplane/services/traces"
)

// All returns the definitions of the services. This list is their only registration.
func All() []service.Definition {
	return []service.Definition{
		accounts.Service(),
		annotations.Service(),
		catalog.Service(),
		forgetting.Service(),
		gauges.Service(),
		jobs.Service(),
		jobs.StepService(llm.Reach),
		llm.Service(),
		notices.Service(),
		openlineage.Service(),
		site.Service(),
		slicetokens.Service(),
		systems.Service(),
		traces.Service(),
	}
}
