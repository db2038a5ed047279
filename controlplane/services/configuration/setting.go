package configuration

import (
	"context"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// setting connects a section to the service that owns its records. Its functions get a context that directs them to
// the workspace's draft.
type setting struct {
	key  []protoreflect.Name // the fields that identify a record; none for a single record
	read func(context.Context, *workspace) ([]proto.Message, error)
	// put creates or replaces a record. old is nil if the record does not exist.
	put func(ctx context.Context, w *workspace, old, record proto.Message) error
	// remove is nil if records are never pruned.
	remove func(context.Context, *workspace, proto.Message) error

	// The remaining fields are optional.

	// expand turns the records of a request into the form that read returns, and compact is its inverse.
	expand  func(context.Context, *workspace, []entry) ([]entry, error)
	compact func([]proto.Message) []proto.Message
	// items names what pruning can delete from a compact record. It is required with compact.
	items func(proto.Message) []string
	// merge adds to record the parts of old that only pruning may delete.
	merge func(old, record proto.Message)
	// narrows reports whether a replacement removes something on which other records may depend.
	narrows func(old, record proto.Message) bool
	secret  *secretField
	// recreatable is set if nothing is lost by deleting a record and creating it again. Records can then swap unique
	// values, such as uids.
	recreatable bool
	// standalone is set if the records refer to no others. They are not put again after a removal, which could be slow.
	standalone bool
}

// entry is a record of a request.
type entry struct {
	record proto.Message
	path   string // its place in the request, for errors
}

// readAs adapts a function that returns a service's messages. It copies their fields by name to records of type R.
func readAs[R, M proto.Message](list func(context.Context, *workspace) ([]M, error)) func(context.Context, *workspace) ([]proto.Message, error) {
	return func(ctx context.Context, w *workspace) (records []proto.Message, err error) {
		messages, err := list(ctx, w)
		for _, m := range messages {
			var r R
			records = append(records, copySettings(r.ProtoReflect().New(), m.ProtoReflect()))
		}
		return records, err
	}
}

// readOne adapts a function that returns a single record.
func readOne[R proto.Message](get func(context.Context, *workspace) (R, error)) func(context.Context, *workspace) ([]proto.Message, error) {
	return readAs[R](func(ctx context.Context, w *workspace) ([]R, error) {
		record, err := get(ctx, w)
		return []R{record}, err
	})
}

func copySettings(to, from protoreflect.Message) proto.Message {
	for f, v := range from.Range {
		if target := to.Descriptor().Fields().ByName(f.Name()); target != nil && IsSetting(target) {
			to.Set(target, v)
		}
	}
	return to.Interface()
}

// putAs adapts a function that does not need the old record.
func putAs[R proto.Message](put func(context.Context, *workspace, R) error) func(context.Context, *workspace, proto.Message, proto.Message) error {
	return func(ctx context.Context, w *workspace, _, record proto.Message) error { return put(ctx, w, record.(R)) }
}

// putWith adapts the method of a service S whose request is the record.
func putWith[S any, R, Response proto.Message](method func(S, context.Context, R) (Response, error)) func(context.Context, *workspace, proto.Message, proto.Message) error {
	return putAs(func(ctx context.Context, w *workspace, record R) error { return call(ctx, w, method, record) })
}

// removeWith adapts the method of a service S whose request has the record's key fields.
func removeWith[S any, Request, Response proto.Message](method func(S, context.Context, Request) (Response, error)) func(context.Context, *workspace, proto.Message) error {
	return func(ctx context.Context, w *workspace, record proto.Message) error {
		var req Request
		return call(ctx, w, method, copySettings(req.ProtoReflect().New(), record.ProtoReflect()).(Request))
	}
}

// call calls a method of a service, and discards the response.
func call[S any, Request, Response proto.Message](ctx context.Context, w *workspace, method func(S, context.Context, Request) (Response, error), req Request) error {
	_, err := method(serverOf[S](w), ctx, req)
	return err
}

// serverOf returns this replica's implementation of the service interface S.
func serverOf[S any](w *workspace) S {
	for _, server := range w.h.Servers {
		if s, ok := server.(S); ok {
			return s
		}
	}
	panic("configuration: a service is not registered")
}

// eachEntry adapts a function that checks or normalizes one record to setting.expand.
func eachEntry[R proto.Message](prepare func(R) error) func(context.Context, *workspace, []entry) ([]entry, error) {
	return func(_ context.Context, _ *workspace, entries []entry) ([]entry, error) {
		for _, e := range entries {
			if err := prepare(e.record.(R)); err != nil {
				return nil, locate(err, e.path)
			}
		}
		return entries, nil
	}
}
