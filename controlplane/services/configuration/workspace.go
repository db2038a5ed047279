package configuration

import (
	"context"
	"errors"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

const requestIDField = "request_id"

// workspace is the draft of the state on which one request works.
type workspace struct {
	h              *service.Host
	draft          *barn.Draft
	missingSecrets map[string][]byte
	site           *v1.Site // shared by the site's sections during one read
}

func newWorkspace(ctx context.Context, h *service.Host) (*workspace, error) {
	draft, err := h.Barn.NewDraft(ctx, service.CallerOf(ctx).String())
	return &workspace{h: h, draft: draft}, err
}

// content holds a section's records, with the values of their secrets. It omits a single record that is empty.
type content struct {
	section Section
	names   []string // in the order of the export
	records map[string]proto.Message
	stored  []proto.Message // also has the past reservations, so that the revision does not change with time
}

func (c content) revision() (string, error) {
	var records []proto.Message
	for _, record := range c.stored {
		records = append(records, c.section.redact(record))
	}
	return digest(records)
}

func (c content) redacted() (records []proto.Message) {
	for _, name := range c.names {
		records = append(records, c.section.redact(c.records[name]))
	}
	return records
}

// read returns the contents of sections, by name.
func (w *workspace) read(ctx context.Context, sections []Section) (map[string]content, error) {
	w.site = nil
	contents := map[string]content{}
	for _, s := range sections {
		records, err := s.read(w.draft.Context(ctx), w)
		if err != nil {
			return nil, errs.Wrap("read "+s.Name, err)
		}
		c := content{section: s, records: map[string]proto.Message{}}
		for _, record := range records {
			dropEmptyLimits(record.ProtoReflect())
			if isEmpty(record) {
				continue
			}
			c.stored = append(c.stored, record)
			if !hasEnded(record) {
				name := s.NameOf(record)
				c.names = append(c.names, name)
				c.records[name] = record
			}
		}
		contents[s.Name] = c
	}
	return contents, nil
}

// validate checks a record against the constraints in its .proto file, as the server does for a single request.
func (w *workspace) validate(record proto.Message) error {
	m := record.ProtoReflect()
	if f := m.Descriptor().Fields().ByName(requestIDField); f != nil {
		m.Set(f, protoreflect.ValueOfString("not needed"))
		defer m.Clear(f)
	}
	return w.h.Validate(record)
}

// unnest returns the error in err's chain that has the cause. It has err's kind, operation and hint.
func unnest(err error) *errs.Error {
	flat := &errs.Error{Kind: errs.KindOf(err), Hint: errs.HintOf(err), Err: err}
	for {
		e, ok := errors.AsType[*errs.Error](flat.Err)
		if !ok || e.Error() != flat.Err.Error() {
			return flat
		}
		flat.Err = e.Err
		setIfZero(&flat.Op, e.Op)
		setIfZero(&flat.Field, e.Field)
	}
}

// locate makes the field of an error relative to the configuration. path is that of the record.
func locate(err error, path string) error {
	e := unnest(err)
	if e.Field == "" {
		return e.WithField(path)
	}
	return e.WithField(path + "." + e.Field)
}

// inField replaces the field of an error, for a service whose request has other field names than the record.
func inField(err error, field string) error { return unnest(err).WithField(field) }
