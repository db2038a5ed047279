package configuration

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/anypb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/slicesx"
)

// An apply may change a section only if its author knows the section's content. That holds if the file was exported
// from that content, if the same file has written it, or if the request names the reviewed changes. A file without
// revisions may also take over a section that no file has written yet.

// revisionsField is the field of the errors that report a concurrent change.
const revisionsField = "revisions"

// lastApplies holds the latest apply of each section, keyed by the section's name.
const lastApplies barn.Table[lastApply] = "/configuration/applied/"

type lastApply struct {
	Principal string `json:"principal"`
	Source    string `json:"source"`
	Revision  string `json:"revision"`
}

// applied is the payload of cmdRecord.
type applied struct {
	Source    string            `json:"source"`
	Revisions map[string]string `json:"revisions"`
}

func recordApply(tx *barn.Tx, m barn.Meta, p applied) (any, error) {
	tx.Audit(map[string]string{"source": p.Source})
	for section, revision := range mapsx.Sorted(p.Revisions) {
		if err := lastApplies.Put(tx, section, lastApply{m.Principal, p.Source, revision}); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (p *plan) recordApply(ctx context.Context, source string) (err error) {
	payload := applied{Source: source, Revisions: map[string]string{}}
	for _, s := range p.sections {
		if payload.Revisions[s.Name], err = p.after[s.Name].revision(); err != nil {
			return err
		}
	}
	return p.w.h.Propose(p.w.draft.Context(ctx), cmdRecord, payload, "", nil)
}

// digest returns a short hash of messages, or "" if there are none.
func digest[M proto.Message](messages []M) (string, error) {
	if len(messages) == 0 {
		return "", nil
	}
	h := sha256.New()
	for _, m := range messages {
		data, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
		if err != nil {
			return "", errs.Wrap("compute a revision", err)
		}
		h.Write(protowire.AppendBytes(nil, data))
	}
	return hex.EncodeToString(h.Sum(nil)[:8]), nil
}

// response lists the changes, and the sections in which they would overwrite a concurrent change.
func (p *plan) response(ctx context.Context, req *v1.ApplyConfigurationRequest) (*v1.ApplyConfigurationResponse, error) {
	resp := &v1.ApplyConfigurationResponse{}
	for _, s := range Sections() {
		changes, err := changesOf(p.before[s.Name], p.after[s.Name])
		if err != nil {
			return nil, err
		}
		resp.Changes = append(resp.Changes, changes...)
		if req.Edit || req.Expect != "" || !slices.ContainsFunc(p.steps, func(st step) bool { return st.section.Name == s.Name }) {
			continue
		}
		isKnown, err := p.authorKnows(ctx, req, s)
		if err != nil {
			return nil, err
		}
		if !isKnown {
			resp.Conflicts = append(resp.Conflicts, s.Name)
		}
	}
	var err error
	resp.DiffId, err = digest(resp.Changes)
	return resp, err
}

func changesOf(before, after content) (changes []*v1.ConfigurationChange, err error) {
	deleted := slicesx.Without(before.names, func(name string) bool { return after.records[name] != nil })
	for _, name := range slices.Concat(after.names, deleted) {
		if proto.Equal(before.records[name], after.records[name]) {
			continue
		}
		c := &v1.ConfigurationChange{Section: after.section.Name, Name: name}
		if c.Before, err = before.pack(name); err != nil {
			return nil, err
		}
		if c.After, err = after.pack(name); err != nil {
			return nil, err
		}
		changes = append(changes, c)
	}
	return changes, nil
}

// pack returns a record without its secrets, or nil if it does not exist.
func (c content) pack(name string) (*anypb.Any, error) {
	if c.records[name] == nil {
		return nil, nil
	}
	packed := &anypb.Any{}
	return packed, anypb.MarshalFrom(packed, c.section.redact(c.records[name]), proto.MarshalOptions{Deterministic: true})
}

func (p *plan) authorKnows(ctx context.Context, req *v1.ApplyConfigurationRequest, s Section) (bool, error) {
	current, err := p.before[s.Name].revision()
	if err != nil {
		return false, err
	}
	exported := req.Configuration.Revisions
	if len(exported) > 0 && exported[s.Name] == current {
		return true, nil
	}
	last, wasApplied, err := lastApplies.Get(p.w.draft.View(), s.Name)
	if !wasApplied {
		return len(exported) == 0, err
	}
	return last == lastApply{service.CallerOf(ctx).String(), req.Source, current}, err
}

// checkRevisions rejects an edit whose sections have changed. That includes a change with the same result: two edits
// that each add 1 must not count as one.
func (p *plan) checkRevisions(exported map[string]string) error {
	for _, s := range p.sections {
		current, err := p.before[s.Name].revision()
		if err != nil {
			return err
		}
		if current != exported[s.Name] {
			return conflictError([]string{s.Name})
		}
	}
	return nil
}

func checkExpected(req *v1.ApplyConfigurationRequest, resp *v1.ApplyConfigurationResponse) error {
	if req.Expect == "" || resp.DiffId == "" || req.Expect == resp.DiffId {
		return nil
	}
	return errs.E(errs.Conflict, "apply configuration", "the changes are no longer those of diff %.40s", req.Expect).
		WithHint("review them with `runink cluster diff`, using the same flags; nothing was changed")
}

func conflictError(sections []string) error {
	return errs.E(errs.Conflict, "apply configuration", "the cluster has changes in %s that did not come from this file", strings.Join(sections, ", ")).
		WithField(revisionsField).WithHint("export again, or review `runink cluster diff` and pass its ID to --expect; nothing was changed")
}
