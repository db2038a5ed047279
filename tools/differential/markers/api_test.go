package markers

import (
	"context"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// methods returns every method of the API. Those of ArtifactService come last, to ask for the digests that the others have told.
func methods() (all []protoreflect.MethodDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage("runink.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			list := f.Services().Get(i).Methods()
			for j := range list.Len() {
				all = append(all, list.Get(j))
			}
		}
		return true
	})
	slices.SortFunc(all, func(a, b protoreflect.MethodDescriptor) int {
		order := strings.NewReplacer("ArtifactService", "~")
		return strings.Compare(order.Replace(string(a.FullName())), order.Replace(string(b.FullName())))
	})
	return all
}

// exploration is one caller's pass over the API.
type exploration struct {
	*history
	caller *caller
	found  findings
	told   []string // the digests in the responses so far
}

var digestPattern = regexp.MustCompile(`sha256:[0-9a-f]{64}`)

func (h *history) callAPI(c *caller) findings {
	e := &exploration{history: h, caller: c, found: findings{}}
	for _, m := range methods() {
		for _, req := range e.requestsFor(m) {
			if err := e.call(m, req); isRefusedOutright(err) {
				break
			}
		}
	}
	return e.found
}

// isRefusedOutright reports whether a call was refused before anything looked at its request.
func isRefusedOutright(err error) bool {
	return errs.IsAny(err, errs.Unauthenticated, errs.Unimplemented) || errors.Is(err, errs.Denied) && strings.Contains(err.Error(), "may not call")
}

func (e *exploration) newMessage(d protoreflect.MessageDescriptor) protoreflect.Message {
	kind, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	e.must(err)
	return kind.New()
}

// requestsFor returns a request for the whole herd, and one for each object that a field can name.
func (e *exploration) requestsFor(m protoreflect.MethodDescriptor) []proto.Message {
	base, fields := e.newMessage(m.Input()), m.Input().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case f.IsList():
		case f.Name() == "herd" && f.Kind() == protoreflect.StringKind:
			base.Set(f, protoreflect.ValueOfString(e.herd))
		case f.Kind() == protoreflect.BoolKind && asksForMore(f.Name()):
			base.Set(f, protoreflect.ValueOfBool(true))
		}
	}
	requests := []proto.Message{base.Interface()}
	for i := range fields.Len() {
		if f := fields.Get(i); f.Kind() == protoreflect.StringKind && !f.IsList() {
			for _, value := range e.valuesFor(f.Name()) {
				req := proto.Clone(base.Interface())
				req.ProtoReflect().Set(f, protoreflect.ValueOfString(value))
				requests = append(append(requests, req), e.variantsOf(req)...)
			}
		}
	}
	return append(requests, e.variantsOf(base.Interface())...)
}

// asksForMore is false for the options that shorten a response, or keep it from ending.
func asksForMore(option protoreflect.Name) bool {
	return !slices.Contains([]protoreflect.Name{"follow", "live", "unfinished", "brief", "pii", "local", "direct", "rollback"}, option)
}

// valuesFor never fills in an address, so that no call makes the cluster connect to anything.
func (e *exploration) valuesFor(field protoreflect.Name) []string {
	switch field {
	case "id", "run":
		return e.runs
	case "name":
		return slices.Concat(e.names, e.datasets, []string{e.herd})
	case "dataset":
		return e.datasets
	case "path":
		return []string{secretPath}
	case "digest":
		all := slices.Clone(e.told)
		for _, digest := range e.digests {
			all = slicesx.AppendNew(all, "sha256:"+digest)
		}
		return all
	}
	return nil
}

// variantsOf returns the requests that need more than one field.
func (e *exploration) variantsOf(req proto.Message) (variants []proto.Message) {
	switch req := req.(type) {
	case *v1.GetTableRequest:
		variants = append(variants, &v1.GetTableRequest{Herd: e.herd, Name: req.Name, Version: 1})
	case *v1.GetCatalogRequest:
		variants = append(variants, &v1.GetCatalogRequest{Name: req.Name, Version: 1})
	case *v1.LineageRequest:
		variants = append(variants, &v1.LineageRequest{Root: req.Root, Column: pick(e.history, "id", "found", "email")})
	case *v1.CheckCatalogRequest:
		for _, name := range e.datasets {
			columns := []*v1.CatalogColumn{{Name: "friends", Type: "int64"}}
			port := &v1.CatalogPort{Uri: strings.TrimPrefix(name, e.herd+"/"), Written: e.random.IntN(2) == 0, Columns: columns}
			variants = append(variants, &v1.CheckCatalogRequest{Herd: e.herd, Ports: []*v1.CatalogPort{port}})
		}
	case *v1.ResolveQueryRequest:
		all := &v1.ResolveQueryRequest{Herd: e.herd}
		for _, name := range e.names {
			all.Tables = append(all.Tables, &v1.TableReference{Candidates: []string{name}})
		}
		variants = append(variants, all)
	}
	return variants
}

// call examines all responses to a request, and returns the error with which they end.
func (e *exploration) call(m protoreflect.MethodDescriptor, req proto.Message) error {
	place := strings.TrimPrefix(string(m.FullName()), "runink.v1.")
	responses, err := e.exchange(m, req)
	var text, data []byte
	if errors.Is(err, errs.Internal) {
		e.T.Fatalf("%s%s calls %s with %v: %v", e.history, e.caller.name, place, req, err)
	}
	if err != nil {
		text = []byte(err.Error() + errs.HintOf(err))
	}
	for _, resp := range responses {
		encoded, encodeErr := proto.Marshal(resp) // JSON has the numbers, but disguises the bytes.
		e.must(encodeErr)
		text = append(append(text, encoded...), protojson.Format(resp)...)
		if chunk, ok := resp.(interface{ GetData() []byte }); ok {
			data = append(data, chunk.GetData()...)
		}
		e.follow(resp)
	}
	asked := protojson.Format(req)
	if blob, ok := req.(interface{ GetDigest() string }); ok && confirmsBlob(responses) {
		e.examine(e.found, place, "", "a guess is confirmed: "+blob.GetDigest())
	}
	e.examine(e.found, place, asked, string(text)+e.decode(data))
	if strings.HasPrefix(place, "RunService.") {
		for _, digest := range digestPattern.FindAllString(string(text), -1) {
			e.told = slicesx.AppendNew(e.told, digest)
		}
	}
	return err
}

func confirmsBlob(responses []proto.Message) bool {
	return slices.ContainsFunc(responses, func(resp proto.Message) bool {
		stat, isStat := resp.(*v1.StatBlobResponse)
		return !isStat || stat.Complete
	})
}

// follow reads the files of resolved tables, as the SQL endpoint does.
func (e *exploration) follow(resp proto.Message) {
	resolved, ok := resp.(*v1.ResolveQueryResponse)
	if !ok {
		return
	}
	read := resolved.ProtoReflect().Descriptor().ParentFile().Services().Get(0).Methods().ByName("Read")
	for _, t := range resolved.Tables {
		for _, file := range t.Files {
			e.must(e.call(read, &v1.ReadQueryFilesRequest{Herd: e.herd, Query: resolved.Query, Table: t.Name, Masks: t.Masks, Files: []string{file}}))
		}
	}
}

func (e *exploration) exchange(m protoreflect.MethodDescriptor, req proto.Message) (responses []proto.Message, err error) {
	ctx, cancel := context.WithTimeout(e.ctx, e.Timeout)
	defer cancel()
	defer func() { e.must(ctx.Err()) }()
	method := "/" + string(m.Parent().FullName()) + "/" + string(m.Name())
	if !m.IsStreamingClient() && !m.IsStreamingServer() {
		resp := e.newMessage(m.Output()).Interface()
		if err := e.caller.api.Invoke(ctx, method, req, resp); err != nil {
			return nil, err
		}
		return []proto.Message{resp}, nil
	}
	stream, err := e.caller.api.NewStream(ctx, &grpc.StreamDesc{ServerStreams: m.IsStreamingServer(), ClientStreams: m.IsStreamingClient()}, method)
	if err != nil {
		return nil, err
	}
	if err := stream.SendMsg(req); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	for err = stream.CloseSend(); err == nil; {
		resp := e.newMessage(m.Output()).Interface()
		if err = stream.RecvMsg(resp); err == nil {
			responses = append(responses, resp)
		}
	}
	if errors.Is(err, io.EOF) {
		return responses, nil
	}
	return responses, err
}
