package restd

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"time"

	"google.golang.org/grpc/metadata"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm"
	"github.com/runink/runink/internal/slurm/cmdline"
)

type version = slurm.Schema

const legacy = slurm.LegacySchema

type route struct {
	pattern    string // %s is the version
	parameters map[string]converter
	serve      func(*request, context.Context) (object, error)
}

func routes() []route {
	return []route{
		{"GET /slurm/%s/ping", nil, (*request).ping},
		{"POST /slurm/%s/job/submit", nil, (*request).submit},
		{"GET /slurm/%s/jobs", queueParameters(), (*request).queue},
		{"GET /slurm/%s/job/{id}", listParameters(), (*request).queue},
		{"DELETE /slurm/%s/job/{id}", cancelParameters(), (*request).cancel},
		{"DELETE /slurm/%s/jobs", selectionParameters(), (*request).cancelSelected},
		{"GET /slurm/%s/nodes", listParameters(), (*request).nodes},
		{"GET /slurm/%s/node/{id}", listParameters(), (*request).nodes},
		{"GET /slurm/%s/partitions", listParameters(), (*request).partitions},
		{"GET /slurm/%s/partition/{id}", listParameters(), (*request).partitions},
		{"GET /slurmdb/%s/jobs", accountingParameters(), (*request).accounting},
		{"GET /slurmdb/%s/job/{id}", nil, (*request).accounting},
	}
}

// request holds the state of one HTTP request.
type request struct {
	*http.Request
	version  version
	now      time.Time
	id       string          // the job, node or partition in the path; empty for a list
	fields   []cmdline.Field // from the query
	jobs     v1.JobServiceClient
	site     *v1.ListPartitionsResponse // only the cluster and the caller; nil until the caller is authenticated
	client   slurm.Client
	warnings []string
}

func (r *request) encoder() slurm.Encoder { return r.client.Encoder(r.version) }

type handler struct {
	jobs  v1.JobServiceClient
	slots *bounded.Slots
	log   *slog.Logger
}

func newHandler(jobs v1.JobServiceClient, log *slog.Logger) http.Handler {
	h, mux := handler{jobs, bounded.NewSlots(maxRequests, maxTokenRequests), log}, http.NewServeMux()
	for v := range slurm.Schemas() {
		for _, rt := range routes() {
			serve := func(w http.ResponseWriter, in *http.Request) {
				r := &request{Request: in, version: v, id: in.PathValue("id"), jobs: h.jobs, client: slurm.NewClient(h.jobs, nil, time.Time{})}
				if err := h.serve(w, r, rt); err != nil {
					h.fail(w, r, err)
				}
			}
			// Slurm's OpenAPI documents have a slash at the end of some paths, and many clients omit it.
			mux.HandleFunc(fmt.Sprintf(rt.pattern, v), serve)
			mux.HandleFunc(fmt.Sprintf(rt.pattern, v)+"/{$}", serve)
		}
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, in *http.Request) {
		h.fail(w, &request{Request: in}, errs.E(errs.NotFound, "", "Runink does not support %.20s %.200s", in.Method, in.URL.Path).
			WithHint("docs/jobs/slurmrestd.md lists the supported versions and routes"))
	})
	return http.MaxBytesHandler(mux, maxBody)
}

// serve sends the response, unless it returns an error.
func (h handler) serve(w http.ResponseWriter, r *request, rt route) error {
	token, err := tokenOf(r.Header)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(r.Context(), "authorization", "Bearer "+token), requestTimeout)
	defer cancel()
	release, err := h.slots.Take(ctx, token)
	if err != nil {
		return errs.E(errs.Unavailable, "", "too many requests are in progress: %w", err).WithHint("try again later")
	}
	defer release()
	r.now = time.Now().UTC()
	if err := r.authenticate(ctx); err != nil {
		return err
	}
	if r.fields, err = parseQuery(r.URL.RawQuery, rt.parameters); err != nil {
		return err
	}
	r.client = slurm.NewClient(h.jobs, r.site, r.now)
	body, err := rt.serve(r, ctx)
	if err == nil {
		body["errors"] = []object{}
		h.respond(w, r, http.StatusOK, body)
	}
	return err
}
