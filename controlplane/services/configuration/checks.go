package configuration

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// checkReferences rejects a plan that removes something that a remaining record needs. The services check references
// when a record is put, so it puts each record again and discards the result. A record that the cluster would already
// reject today is tolerated.
func (p *plan) checkReferences(ctx context.Context) error {
	if !p.removesSomething() {
		return nil
	}
	original, err := newWorkspace(ctx, p.w.h)
	if err != nil {
		return err
	}
	for _, s := range Sections() {
		if s.standalone {
			continue
		}
		for _, check := range p.remainingRecords(s) {
			err := check.try(ctx, p.w)
			if err == nil {
				continue
			}
			old := p.before[s.Name].records[check.name]
			if proto.Equal(old, check.record) && check.try(ctx, original) != nil {
				continue
			}
			e := unnest(err)
			e.Op = "check " + s.Name + " " + check.name + " after the removals"
			return locate(e.WithHint("remove the reference too, or keep what it refers to"), check.path)
		}
	}
	return nil
}

// remainingRecords returns a put for each record that a section must have afterwards. That includes wanted records
// that were deleted together with their herd.
func (p *plan) remainingRecords(s Section) (puts []step) {
	after := p.after[s.Name]
	paths := map[string]string{}
	for _, e := range p.wanted[s.Name] {
		name := s.NameOf(e.record)
		paths[name] = e.path
		if old := p.before[s.Name].records[name]; old != nil && after.records[name] == nil && proto.Equal(old, e.record) {
			puts = append(puts, step{section: s, name: name, path: e.path, record: old})
		}
	}
	for _, name := range after.names {
		put := step{section: s, name: name, path: paths[name], old: after.records[name], record: after.records[name]}
		setIfZero(&put.path, s.Name)
		puts = append(puts, put)
	}
	return puts
}

// try runs the step and reverses it.
func (s step) try(ctx context.Context, w *workspace) error {
	rollback := w.draft.Savepoint()
	defer rollback()
	return s.run(ctx, w)
}

// checkCallerKeepsAccess ensures that the cluster still has an operator afterwards, namely the caller. A configuration
// has no certificates, so only a caller who has logged in through the provider is at risk.
func (p *plan) checkCallerKeepsAccess(ctx context.Context) error {
	caller := service.CallerOf(ctx)
	if caller.User == nil || caller.Key != "" {
		return nil
	}
	lockout := func(section, change string) error {
		return errs.E(errs.Denied, "", "%s could lock you out", change).WithField(section).WithHint("apply this change with an operator's certificate")
	}
	if slices.ContainsFunc(p.steps, func(s step) bool { return s.section.Name == "login" }) {
		return lockout("login", "changing the provider through which you are logged in")
	}
	v := p.w.draft.View()
	session, _, err := identity.ReadSession(v, caller.User.Session)
	if err != nil {
		return err
	}
	after, err := service.CallerFromSession(v, session)
	if err != nil || after.IsOperator() {
		return err
	}
	return lockout("role_bindings", "removing the operator role from your groups")
}
