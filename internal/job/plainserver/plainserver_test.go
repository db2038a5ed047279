package plainserver

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/peer"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job/plain"
)

func TestSubmissionHasTheFieldsOfTheAPI(t *testing.T) {
	notFromSbatch := []string{"caller_uid", "allocation", "key", "kind", "terminal", "await_attach", "unheld"}
	var compare func(ours, theirs reflect.Type)
	compare = func(ours, theirs reflect.Type) {
		switch {
		case ours.Kind() != theirs.Kind():
			t.Errorf("%v stands for %v", ours, theirs)
		case ours.Kind() == reflect.Pointer || ours.Kind() == reflect.Slice || ours.Kind() == reflect.Map:
			compare(ours.Elem(), theirs.Elem())
		case ours.Kind() == reflect.Struct:
			fields := map[string]reflect.Type{}
			for f := range ours.Fields() {
				fields[f.Tag.Get("json")] = f.Type
			}
			for f := range theirs.Fields() {
				tag := f.Tag.Get("json")
				if mine, ok := fields[tag]; ok {
					compare(mine, f.Type)
					delete(fields, tag)
				} else if f.IsExported() && !slices.Contains(notFromSbatch, strings.TrimSuffix(tag, ",omitempty")) {
					t.Errorf("%v lacks %s", ours, f.Name)
				}
			}
			if len(fields) > 0 {
				t.Errorf("%v lacks %v", theirs, fields)
			}
		}
	}
	compare(reflect.TypeFor[plain.Submission](), reflect.TypeFor[v1.SubmitJobRequest]())
}

type jobs struct {
	v1.UnimplementedJobServiceServer
	waiting, left chan struct{}
}

func (jobs) Submit(ctx context.Context, req *v1.SubmitJobRequest) (*v1.SubmitJobResponse, error) {
	if _, ok := peer.FromContext(ctx); !ok || req.Hold {
		return nil, apiclient.Status(errs.E(errs.Denied, "", "not for you").WithHint("ask 100%% nicely"), nil)
	}
	return &v1.SubmitJobResponse{Id: uint64(len(req.Script.Text))}, nil
}

func (j jobs) Wait(ctx context.Context, _ *v1.WaitForJobRequest) (*v1.WaitForJobResponse, error) {
	close(j.waiting)
	<-ctx.Done()
	close(j.left)
	return nil, ctx.Err()
}

func TestRequests(t *testing.T) {
	socket, j := filepath.Join(t.TempDir(), "s"), jobs{waiting: make(chan struct{}), left: make(chan struct{})}
	if _, err := plain.Ask(t.Context(), socket, plain.Request{}); !errors.Is(err, errs.Unavailable) {
		t.Errorf("without an agent: %v", err)
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	go Server{Jobs: j, MaxSize: 1000}.Serve(t.Context(), l)
	submit := func(size int, hold bool) (plain.Answer, error) {
		return plain.Ask(t.Context(), socket, plain.Request{Submit: &plain.Submission{Hold: hold, Script: &plain.Script{Text: make([]byte, size)}}})
	}
	if a, err := submit(990, false); err != nil || a.ID != 990 {
		t.Errorf("within the limit: %v, %v", a, err)
	}
	for _, size := range []int{1001, 4 << 20} {
		if _, err := submit(size, false); !errors.Is(err, errs.Exhausted) {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
	if _, err := submit(1, true); !errors.Is(err, errs.Denied) || err.Error() != "not for you" || errs.HintOf(err) != "ask 100% nicely" {
		t.Errorf("a refusal arrives as %v, with the hint %q", err, errs.HintOf(err))
	}
	if _, err := plain.Ask(t.Context(), socket, plain.Request{}); !errors.Is(err, errs.Invalid) {
		t.Errorf("an empty request: %v", err)
	}
	ctx, leave := context.WithCancel(t.Context())
	go func() { <-j.waiting; leave() }()
	if _, err := plain.Ask(ctx, socket, plain.Request{Wait: &plain.Wait{ID: 1}}); !errors.Is(err, context.Canceled) {
		t.Errorf("a caller that leaves: %v", err)
	}
	<-j.left
}
