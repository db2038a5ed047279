package configuration

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// plan holds the steps that make the cluster agree with a configuration. They have been run on the workspace's draft.
type plan struct {
	w        *workspace
	sections []Section          // those that the request has or prunes
	wanted   map[string][]entry // by section
	steps    []step             // the puts, followed by the deletions
	// before and after hold the sections of the request. They hold all sections if a step removes something.
	before, after map[string]content
}

// step puts or deletes one record.
type step struct {
	section     Section
	name, path  string        // path is the record's place in the request
	old, record proto.Message // record is nil for a deletion, and has the values of its secrets
}

func newPlan(ctx context.Context, w *workspace, req *v1.ApplyConfigurationRequest) (*plan, error) {
	pruned, err := SectionsNamed(req.Prune)
	if err != nil {
		return nil, err
	}
	p := &plan{w: w, wanted: map[string][]entry{}}
	p.sections = slices.DeleteFunc(Sections(), func(s Section) bool {
		return len(s.Records(req.Configuration)) == 0 && !slices.Contains(Names(pruned), s.Name)
	})
	if p.before, err = w.read(ctx, p.sections); err != nil {
		return nil, err
	}
	if req.Edit {
		if err := p.checkRevisions(req.Configuration.Revisions); err != nil {
			return nil, err
		}
	}
	for _, s := range p.sections {
		if p.wanted[s.Name], err = p.entries(ctx, s, req); err != nil {
			return nil, err
		}
		if !slices.Contains(Names(pruned), s.Name) {
			p.mergeStored(s)
		}
		if err := p.addPuts(s); err != nil {
			return nil, err
		}
	}
	for _, s := range slices.Backward(pruned) {
		p.addDeletions(s)
	}
	if len(p.steps) == 0 {
		p.after = p.before
		return p, nil
	}
	if err := p.rehearse(ctx, req.Edit); err != nil {
		return nil, err
	}
	if err := p.checkReferences(ctx); err != nil {
		return nil, err
	}
	return p, p.checkCallerKeepsAccess(ctx)
}

// entries returns a section's records in the request, in the form in which they are compared with the cluster's.
func (p *plan) entries(ctx context.Context, s Section, req *v1.ApplyConfigurationRequest) (entries []entry, err error) {
	for i, record := range s.Records(req.Configuration) {
		e := entry{proto.Clone(record), s.path(i)}
		if f := stateFieldOf(e.record); f != "" && !req.Edit {
			return nil, errs.E(errs.Invalid, "", "this field is not a setting").WithField(e.path + "." + f).WithHint("omit it")
		}
		SetDefaults(e.record)
		dropEmptyLimits(e.record.ProtoReflect())
		entries = append(entries, e)
	}
	if s.expand == nil {
		return entries, nil
	}
	return s.expand(p.w.draft.Context(ctx), p.w, entries)
}

// stateFieldOf returns the name of a field in the record that is not a setting, or "".
func stateFieldOf(record proto.Message) (name string) {
	record.ProtoReflect().Range(func(f protoreflect.FieldDescriptor, _ protoreflect.Value) bool {
		if !IsSetting(f) {
			name = string(f.Name())
		}
		return name == ""
	})
	return name
}

// mergeStored completes the entries of a section that is not pruned.
func (p *plan) mergeStored(s Section) {
	if s.merge == nil {
		return
	}
	for _, e := range p.wanted[s.Name] {
		if old := p.before[s.Name].records[s.NameOf(e.record)]; old != nil {
			s.merge(old, e.record)
		}
	}
}

// addPuts adds a step for each entry that differs from the cluster's record. The other entries are not validated, so
// an export can always be applied.
func (p *plan) addPuts(s Section) error {
	seen := map[string]bool{}
	for _, e := range p.wanted[s.Name] {
		name := s.NameOf(e.record)
		if seen[name] {
			return errs.E(errs.Invalid, "", "%.80q appears twice", name).WithField(e.path).WithHint("merge the two records")
		}
		seen[name] = true
		old := p.before[s.Name].records[name]
		isReset := !s.Field.IsList() && isEmpty(e.record)
		if isReset && old == nil || proto.Equal(s.redact(old), e.record) {
			continue
		}
		record, err := s.resolveSecrets(p.w, old, e.record)
		if err == nil && !isReset {
			err = p.w.validate(record)
		}
		if err != nil {
			return locate(err, e.path)
		}
		if !proto.Equal(old, record) {
			p.steps = append(p.steps, step{section: s, name: name, path: e.path, old: old, record: record})
		}
	}
	return nil
}

func (p *plan) addDeletions(s Section) {
	if s.remove == nil {
		return
	}
	kept := map[string]bool{}
	for _, e := range p.wanted[s.Name] {
		kept[s.NameOf(e.record)] = true
	}
	current := p.before[s.Name]
	for _, name := range current.names {
		if !kept[name] {
			p.steps = append(p.steps, step{section: s, name: name, path: s.Name, old: current.records[name]})
		}
	}
}

// removesSomething reports whether a step may affect records in other sections.
func (p *plan) removesSomething() bool {
	return slices.ContainsFunc(p.steps, func(s step) bool {
		return s.record == nil || s.section.narrows != nil && s.section.narrows(s.old, s.record)
	})
}

// rehearse runs the steps, and reads the result. Only the services know how they complete a record, so the result may
// show that a step has no effect. Unless keepAll is set, the steps are then run again without it.
func (p *plan) rehearse(ctx context.Context, keepAll bool) (err error) {
	if err := p.clearKeptMessages(ctx); err != nil {
		return err
	}
	observed := p.sections
	if p.removesSomething() {
		observed = Sections()
		if p.before, err = p.w.read(ctx, observed); err != nil {
			return err
		}
	}
	for {
		rollback := p.w.draft.Savepoint()
		if err := p.run(ctx); err != nil {
			return err
		}
		if p.after, err = p.w.read(ctx, observed); err != nil {
			return err
		}
		if keepAll || !p.dropIneffectiveSteps() {
			return nil
		}
		rollback()
	}
}

// clearKeptMessages makes the steps remove the nested messages that their records omit. The site keeps some of these
// unless it gets an empty message, but an empty message switches others on. A trial shows which is the case.
func (p *plan) clearKeptMessages(ctx context.Context) error {
	rollback := p.w.draft.Savepoint()
	defer rollback()
	var tried []step
	for _, s := range p.steps {
		omitted := s.omittedMessages()
		if len(omitted) == 0 {
			continue
		}
		trial := s
		trial.record = proto.Clone(s.old)
		for _, f := range omitted {
			trial.record.ProtoReflect().Clear(f)
		}
		if trial.run(ctx, p.w) == nil { // Otherwise the old record is no longer valid, and the next apply tries again.
			tried = append(tried, s)
		}
	}
	if len(tried) == 0 {
		return nil
	}
	results, err := p.w.read(ctx, p.sections)
	if err != nil {
		return err
	}
	for _, s := range tried {
		for _, f := range s.omittedMessages() {
			if result := results[s.section.Name].records[s.name]; result != nil && result.ProtoReflect().Has(f) {
				s.record.ProtoReflect().Mutable(f)
			}
		}
	}
	return nil
}

// omittedMessages returns the nested messages that a record of the site has now, but will not have after the step.
func (s step) omittedMessages() (omitted []protoreflect.FieldDescriptor) {
	if !s.section.inSite() || s.old == nil || s.record == nil {
		return nil
	}
	for f := range s.old.ProtoReflect().Range {
		if f.Message() != nil && f.Cardinality() != protoreflect.Repeated && !s.record.ProtoReflect().Has(f) {
			omitted = append(omitted, f)
		}
	}
	return omitted
}

func (p *plan) dropIneffectiveSteps() (dropped bool) {
	n := len(p.steps)
	p.steps = slices.DeleteFunc(p.steps, func(s step) bool { return proto.Equal(s.old, p.after[s.section.Name].records[s.name]) })
	return len(p.steps) < n
}

// run runs all steps, deletions first because they free names and IDs. A rejected step is tried again after the
// others, which finds an order that respects references without describing them a second time.
func (p *plan) run(ctx context.Context) error {
	var puts, deletions []int
	for i, s := range p.steps {
		if s.record == nil {
			deletions = append(deletions, i)
		} else {
			puts = append(puts, i)
		}
	}
	failures := make([]error, len(p.steps))
	deleted := map[int]bool{}
	for pending := append(deletions, puts...); len(pending) > 0; {
		var rejected []int
		for _, i := range pending {
			failures[i] = p.steps[i].run(ctx, p.w)
			if failures[i] == nil {
				continue
			}
			if kind := errs.KindOf(failures[i]); kind == errs.Invalid || kind == errs.Timeout {
				return locate(failures[i], p.steps[i].path) // No other step can help.
			}
			rejected = append(rejected, i)
		}
		if len(rejected) == len(pending) && !p.deleteOldRecords(ctx, rejected, deleted) {
			first := slices.Min(rejected)
			return locate(failures[first], p.steps[first].path)
		}
		slices.Reverse(rejected) // Otherwise a chain of references could need one round for each step.
		pending = rejected
	}
	return nil
}

// deleteOldRecords deletes the recreatable records that the given steps replace, in case they block each other. It
// reports whether it added any to deleted.
func (p *plan) deleteOldRecords(ctx context.Context, steps []int, deleted map[int]bool) bool {
	before := len(deleted)
	for _, i := range steps {
		s := p.steps[i]
		if !s.section.recreatable || s.old == nil || s.record == nil || deleted[i] {
			continue
		}
		s.record = nil
		if s.run(ctx, p.w) == nil { // Otherwise, the error of the put is reported.
			deleted[i] = true
		}
	}
	return len(deleted) > before
}

// run applies the step to the draft, or changes nothing.
func (s step) run(ctx context.Context, w *workspace) (err error) {
	rollback := w.draft.Savepoint()
	if s.record == nil {
		if err = s.section.remove(w.draft.Context(ctx), w, s.old); err != nil {
			e := unnest(err)
			err = errs.E(e.Kind, "prune "+s.name, "%w", e.Err).WithHint("%s", e.Hint)
		}
	} else {
		err = s.section.put(w.draft.Context(ctx), w, s.old, s.record)
	}
	if err != nil {
		rollback()
	}
	return err
}
