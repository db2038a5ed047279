// Package configuration exports the settings of all services as one message, and applies such a message.
//
// It has no model or rules of its own. The records are the API's messages, and an apply calls the other services'
// handlers on a barn.Draft, which it then commits as one log entry. Values of secrets never leave the package.
package configuration

import (
	"context"
	"errors"
	"fmt"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

const (
	cmdApply  = "configuration.apply"
	cmdRecord = "configuration.record"

	// maxAttempts limits how often an apply starts again because a record was written while it was being prepared.
	// Some records also hold state, such as a node's health, so that need not be a change of the configuration.
	maxAttempts = 5
)

// Service defines ConfigurationService.
func Service() service.Definition {
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	return service.Definition{
		Desc: &v1.ConfigurationService_ServiceDesc,
		REST: v1.RegisterConfigurationServiceHandler,
		Rules: map[string]service.Rule{
			v1.ConfigurationService_Export_FullMethodName: operators,
			v1.ConfigurationService_Apply_FullMethodName:  operators,
		},
		New: func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
		Commands: func(reg *barn.Registry) {
			reg.HandleBatch(cmdApply)
			reg.Handle(cmdRecord, 1, barn.JSONHandler(recordApply))
		},
	}
}

type server struct {
	v1.UnimplementedConfigurationServiceServer
	h *service.Host
}

// Export implements ConfigurationService.
func (s *server) Export(ctx context.Context, req *v1.ExportConfigurationRequest) (*v1.Configuration, error) {
	sections, err := SectionsNamed(req.Sections)
	if err != nil {
		return nil, err
	}
	if len(req.Sections) == 0 {
		sections = Sections()
	}
	w, err := newWorkspace(ctx, s.h)
	if err != nil {
		return nil, err
	}
	contents, err := w.read(ctx, sections)
	if err != nil {
		return nil, err
	}
	out := &v1.Configuration{Revisions: map[string]string{}}
	for _, section := range sections {
		c := contents[section.Name]
		if len(c.stored) == 0 {
			continue
		}
		if out.Revisions[section.Name], err = c.revision(); err != nil {
			return nil, err
		}
		records := c.redacted()
		if section.compact != nil {
			records = section.compact(records)
		}
		section.Add(out, records...)
	}
	return out, nil
}

// Apply implements ConfigurationService.
func (s *server) Apply(ctx context.Context, req *v1.ApplyConfigurationRequest) (resp *v1.ApplyConfigurationResponse, err error) {
	if req.Configuration == nil {
		return nil, errs.E(errs.Invalid, "apply configuration", "a value is required").WithField("configuration").WithHint("start from an export")
	}
	if err := CheckKnown(req.Configuration); err != nil {
		return nil, errs.E(errs.Unimplemented, "apply configuration", "%w", err).WithHint("upgrade the control nodes, or use a client of their release")
	}
	if err := checkSize(req.Configuration); err != nil {
		return nil, err
	}
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	for attempt := range maxAttempts {
		if _, same, ok := v.StoredResult(ctx, cmdApply, service.CallerOf(ctx).String(), attemptID(req, attempt)); ok && same {
			return &v1.ApplyConfigurationResponse{Replayed: true}, nil
		}
	}
	for attempt := range maxAttempts {
		resp, err = s.apply(ctx, req, attemptID(req, attempt))
		if !errors.Is(err, barn.ErrStaleDraft) {
			return resp, err
		}
	}
	return nil, inField(err, revisionsField)
}

// checkSize limits the lists whose records are expensive to apply, so that one request cannot exhaust the leader.
func checkSize(c *v1.Configuration) error {
	const maxHerds, maxQOS = 5000, 2000
	if len(c.Herds) > maxHerds || len(c.GetSite().GetAccounts()) > maxHerds || len(c.GetSite().GetQos()) > maxQOS {
		return errs.E(errs.Invalid, "apply configuration", "a file may have at most %d herds, %d accounts and %d QOS", maxHerds, maxHerds, maxQOS).
			WithHint("divide the file, and apply each part without --prune")
	}
	return nil
}

// attemptID gives each attempt its own request ID, because Barn would repeat the rejection of a stale draft.
func attemptID(req *v1.ApplyConfigurationRequest, attempt int) string {
	return fmt.Sprintf("%s/%d", req.RequestId, attempt)
}

func (s *server) apply(ctx context.Context, req *v1.ApplyConfigurationRequest, requestID string) (*v1.ApplyConfigurationResponse, error) {
	w, err := newWorkspace(ctx, s.h)
	if err != nil {
		return nil, err
	}
	w.missingSecrets = req.MissingSecrets
	p, err := newPlan(ctx, w, req)
	if err != nil {
		return nil, err
	}
	resp, err := p.response(ctx, req)
	if err != nil {
		return nil, err
	}
	if err := checkExpected(req, resp); err != nil {
		return nil, err
	}
	if req.DryRun || len(p.steps) == 0 {
		return resp, nil
	}
	if len(resp.Conflicts) > 0 {
		return nil, conflictError(resp.Conflicts)
	}
	if !req.Edit {
		if err := p.recordApply(ctx, req.Source); err != nil {
			return nil, err
		}
	}
	// A budget's meter changes whenever a job starts or ends.
	return resp, w.draft.Commit(ctx, cmdApply, requestID, string(model.Meters))
}
