package main

import (
	"context"
	"encoding/json"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/slicesx"
)

func topSections() []string {
	return []string{"nodes", "queue", "herds", "control", "certificates", "events", "audit"}
}

func newTopCmd() *cobra.Command {
	var interval time.Duration
	var once bool
	t := &top{}
	c := &cobra.Command{
		Use:   "top [SECTION...]",
		Short: "Show a live overview of the cluster",
		Long: `Show the same information as the operator pages of the web UI. The sections are nodes, queue, herds
(quotas), control (Raft health), certificates, events and audit. Without arguments, show all sections that
your role can read.

On a terminal, the view refreshes until Ctrl-C and tables are truncated to fit the window. The view is
printed only once if the output is piped, with --once, or with -o json or yaml.`,
		Example:   "  runink top\n  runink top nodes queue --every 5s\n  runink top certificates -o json",
		ValidArgs: topSections(),
		Args: func(c *cobra.Command, args []string) error {
			for _, name := range args {
				if err := clibase.OneOf("SECTION", name, topSections()...); err != nil {
					return err
				}
			}
			if interval < 100*time.Millisecond {
				return badInput(c, "%s is too short", interval).WithField("--every").WithHint("specify at least 100ms")
			}
			if t.limit < 1 || t.limit > 500 {
				return badInput(c, "%d is out of range", t.limit).WithField("--limit").WithHint("specify a number from 1 to 500")
			}
			return nil
		},
		RunE: withAPI(func(c *clusterCmd) error {
			t.api = c.Client
			if err := t.selectSections(c.Context(), c.args); err != nil {
				return err
			}
			view, err := t.read(c.Context())
			if err != nil {
				return err
			}
			if once || !clibase.IsTerminal(c.OutOrStdout()) || outputForm(c) != "table" {
				return emitJSON(c, view.data, func(w io.Writer) { view.print(w, 0) })
			}
			return t.refresh(c.Context(), c.OutOrStdout(), view, interval)
		}),
	}
	addClientFlags(c)
	addOutputFlag(c)
	c.Flags().DurationVar(&interval, "every", 2*time.Second, "refresh interval")
	c.Flags().BoolVar(&once, "once", false, "print once and exit, even on a terminal")
	c.Flags().Int32Var(&t.limit, "limit", 20, "maximum number of pending runs, events and audit entries to show")
	return c
}

// top fetches the data for the sections of `runink top`.
type top struct {
	api      *apiclient.Client
	sections []string
	limit    int32
	cursor   string      // position after the last event read
	events   []*v1.Event // newest first
}

// topView is a snapshot of the cluster.
type topView struct {
	at       time.Time
	cluster  *v1.ClusterStatusResponse
	sections []topSection
	data     map[string]any // for -o json
}

type topSection struct {
	overview.Table
	name      string
	truncated bool // rows were omitted because of --limit
	data      any
}

// selectSections selects the named sections or, if names is empty, all sections that the caller may read. It asks
// the cluster for the caller's permissions instead of trying each call, because every denied call adds an entry to
// the audit log.
func (t *top) selectSections(ctx context.Context, names []string) error {
	t.sections = names
	if len(names) > 0 {
		return nil
	}
	restricted := map[string]string{"control": "ClusterService/ListMembers", "certificates": "IdentityService/ListOperators", "audit": "AuditService/List"}
	for _, name := range topSections() {
		if method, ok := restricted[name]; ok {
			permission, err := v1.NewIdentityServiceClient(t.api).CanI(ctx, &v1.CanIRequest{Method: method})
			if err != nil {
				return err
			}
			if !permission.GetAllowed() {
				continue
			}
		}
		t.sections = append(t.sections, name)
	}
	return nil
}

func (t *top) read(ctx context.Context) (*topView, error) {
	cluster, err := v1.NewClusterServiceClient(t.api).Status(ctx, &v1.ClusterStatusRequest{})
	if err != nil {
		return nil, err
	}
	v := &topView{at: time.Now(), cluster: cluster, data: map[string]any{"cluster": apiObject{cluster}}}
	for _, name := range t.sections {
		s, err := t.section(ctx, name, v)
		if err != nil {
			return nil, err
		}
		s.name, v.data[name] = name, s.data
		v.sections = append(v.sections, s)
	}
	return v, nil
}

func (t *top) section(ctx context.Context, name string, v *topView) (topSection, error) {
	switch name {
	case "nodes":
		l, err := v1.NewNodeServiceClient(t.api).List(ctx, &v1.ListNodesRequest{})
		return topSection{Table: overview.Nodes(l.GetNodes()), data: apiObjects(l.GetNodes())}, err
	case "queue":
		l, err := v1.NewRunServiceClient(t.api).List(ctx, overview.QueueRequest(t.limit+1))
		runs := l.GetRuns()[:min(len(l.GetRuns()), int(t.limit))]
		return topSection{Table: overview.Queue(runs, v.at), data: apiObjects(runs), truncated: len(runs) < len(l.GetRuns())}, err
	case "herds":
		l, err := v1.NewHerdServiceClient(t.api).List(ctx, &v1.ListHerdsRequest{})
		return topSection{Table: overview.Herds(l.GetHerds()), data: apiObjects(l.GetHerds())}, err
	case "control":
		l, err := v1.NewClusterServiceClient(t.api).ListMembers(ctx, &v1.ListMembersRequest{Health: true})
		return topSection{Table: overview.Members(l.GetMembers(), v.at), data: apiObjects(l.GetMembers())}, err
	case "certificates":
		l, err := overview.ReadCertificates(ctx, t.api, v.cluster, v.at)
		return topSection{Table: overview.Certificates(l), data: l}, err
	case "events":
		err := t.readEvents(ctx)
		return topSection{Table: overview.Events(t.events), data: apiObjects(t.events)}, err
	}
	l, err := v1.NewAuditServiceClient(t.api).List(ctx, &v1.ListAuditRequest{NewestFirst: true, Limit: t.limit})
	return topSection{Table: overview.Audit(l.GetEntries()), data: apiObjects(l.GetEntries())}, err
}

// readEvents reads the events since the last refresh. It starts over if the cluster no longer recognises the cursor.
func (t *top) readEvents(ctx context.Context) error {
	cursor, err := t.api.Events(ctx, &v1.WatchEventsRequest{Since: t.cursor, Last: t.limit}, func(e *v1.Event) error {
		t.events = slices.Insert(t.events[:min(len(t.events), int(t.limit)-1)], 0, e)
		return nil
	})
	if t.cursor != "" && errs.IsAny(err, errs.Conflict, errs.Invalid) {
		t.cursor, t.events = "", nil
		return t.readEvents(ctx)
	}
	if cursor != "" {
		t.cursor = cursor
	}
	return err
}

// apiObject wraps an API message for embedding in other JSON.
type apiObject struct{ proto.Message }

// MarshalJSON implements json.Marshaler.
func (o apiObject) MarshalJSON() ([]byte, error) {
	return protojson.MarshalOptions{UseProtoNames: true, EmitUnpopulated: true}.Marshal(o.Message)
}

func apiObjects[M proto.Message](list []M) []json.Marshaler {
	return slicesx.Map(list, func(m M) json.Marshaler { return apiObject{m} })
}
