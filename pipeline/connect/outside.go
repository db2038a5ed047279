package connect

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// Connectors implements local.Connectors for one run by starting connectors. Close stops them.
type Connectors struct {
	Plan *plan.Plan
	// Secrets holds the values of the secrets that blocks pass to their connectors, by path.
	Secrets    map[string]string
	Params     map[string]string // of the run; required if a block has a range, or parameters in its options
	Scope      string            // see plan.Plan.Writer
	Rereads    bool              // the run is a batch with --reread
	Log        io.Writer
	Egress     *os.File    // see Options
	Prefetcher *Prefetcher // sources that the compiler has already sampled; may be nil
	// Token returns an identity token for an audience. It is nil outside a cluster.
	Token func(audience string) (string, error)

	mu      sync.Mutex
	clients []*Client
	sources []*Source
	lists   map[string]*sharedListing // by source name
	tables  *snapshots
	spares  spares

	idleStagers map[string][]*Client // by sink name
}

var _ local.Connectors = (*Connectors)(nil)

// client returns a new client for a block. Close closes it.
func (o *Connectors) client(b *plan.Block, uri string, files ...*os.File) (*Client, error) {
	c, err := o.newClient(b, uri, files...)
	if err != nil {
		return nil, err
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.clients = append(o.clients, c)
	return c, nil
}

func (o *Connectors) newClient(b *plan.Block, uri string, files ...*os.File) (*Client, error) {
	program, err := Find(plan.Scheme(b.URI))
	if err != nil {
		return nil, err
	}
	e := o.endpoint(b, uri)
	if b.Range != nil {
		e.Range = &connector.TimeRange{Column: b.Range.Column}
		if e.Range.From, e.Range.To, err = b.Range.Bounds(o.Params); err != nil {
			return nil, err
		}
	}
	options := Options{Log: o.Log, Egress: o.Egress, Files: files, Retry: b.Connector.Retry}
	if audience := b.Connector.Audience; audience != "" && o.Token != nil {
		options.Token = func() (string, error) { return o.Token(audience) }
	}
	c, err := New(program, e, options)
	if err == nil && o.Egress != nil && !e.Sink {
		c.spares, c.spareKey = &o.spares, spareKey(b, e)
	}
	return c, err
}

func (o *Connectors) endpoint(b *plan.Block, uri string) connector.Endpoint {
	e := connector.Endpoint{Block: b.Name, Sink: b.Kind == plan.KindSink, URI: uri, Options: b.Connector.Options, Auth: o.Secrets[b.Auth()], Resume: b.Connector.Resume}
	e.FileOwner = b.Connector.FileOwner
	if e.Sink && len(b.In) > 0 {
		e.Columns = SinkColumns(o.Plan.Schemas[b.In[0]].Fields)
		declareRecordedShapes(e.Columns, b.FileOptions().Types)
	}
	if e.Follow = b.IsStreaming(); !e.Sink {
		e.Params = ParamsIn(e.Options, o.Plan.Params, o.Params)
	}
	e.Replaces = b.Connector.IsReplaceable && o.Rereads
	mayTruncate := e.Follow && e.Options["operation"] != ""
	if b.Connector.Deletes == plan.DeletesOwn && (b.Connector.IsReplaceable || mayTruncate) {
		e.Ownership = &connector.Ownership{Writer: o.Plan.Writer(b, o.Scope, o.Params), Doubt: b.Connector.Doubt}
	}
	return e
}

// ParamsIn returns connector.Endpoint.Params for the options of a source. values is nil outside a run.
func ParamsIn(options map[string]string, declared []plan.Param, values map[string]string) (params []connector.Param) {
	for _, d := range declared {
		isNamedIn := func(option string) bool { return strings.Contains(option, "${"+d.Name+"}") }
		if !slices.ContainsFunc(slices.Collect(maps.Values(options)), isNamedIn) {
			continue
		}
		p := connector.Param{Name: d.Name, Type: d.Type, IsLocal: d.IsLocal}
		if value, isSet := values[d.Name]; isSet {
			p.Value = &value
		} else if !d.Required && !d.DefaultsToNow() {
			p.Value = &d.Default
		}
		params = append(params, p)
	}
	return params
}

// declareRecordedShapes gives a sink's columns the types that a file would record in its metadata.
func declareRecordedShapes(columns []connector.Column, shapes map[string]string) {
	for i, c := range columns {
		switch shape, ok := plan.ParseShape(shapes[c.Name]); {
		case shape.Stored == plan.IntervalText:
			columns[i].Declared = types.Interval.String()
		case ok:
			columns[i].Declared = stored.TypeOf(shape).String()
		}
	}
}

// SinkColumns returns connector.Endpoint.Columns for the fields of a sink.
func SinkColumns(fields []plan.Field) (columns []connector.Column) {
	for _, f := range fields {
		declared := stored.TypeOf(f.Shape()).String()
		columns = append(columns, connector.Column{Name: f.Name, Type: f.Type, Nullable: f.Nullable, Layout: f.TextLayout(), Declared: declared})
	}
	return columns
}

// Source implements local.Connectors.
func (o *Connectors) Source(b *plan.Block, uri string) (files.Source, error) {
	c, err := o.client(b, uri)
	if err != nil {
		return nil, err
	}
	s := o.listOf(b).newSource(c)
	if k := o.Prefetcher.take(c.endpoint); k != nil {
		s.client = k.client
		s.list.set(k.listing)
		s.prefetched.Store(k)
		o.mu.Lock()
		defer o.mu.Unlock()
		o.clients, o.sources = append(o.clients, k.client), append(o.sources, s)
	} else if err := o.Prefetcher.discard(b.Name); err != nil {
		return nil, err
	}
	return s, nil
}

func (o *Connectors) listOf(b *plan.Block) *sharedListing {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lists == nil {
		o.lists = map[string]*sharedListing{}
		if o.Plan.Stream == nil {
			o.tables = o.Prefetcher.snapshots(true)
		}
	}
	if o.lists[b.Name] == nil {
		o.lists[b.Name] = &sharedListing{active: map[*Source]bool{}, snapshots: o.tables}
	}
	return o.lists[b.Name]
}

// List writes the listing of a source's splits to w. For an incremental read, previous is the listing that the
// previous run wrote, or nil if there was no previous run.
func (o *Connectors) List(ctx context.Context, b *plan.Block, uri string, previous io.Reader, w io.Writer) error {
	var previousListing connector.Listing
	if previous != nil {
		if err := json.NewDecoder(previous).Decode(&previousListing); err != nil {
			return errs.E(errs.Corrupt, "read the previous run's listing", "%w", err)
		}
	}
	c, err := o.client(b, uri)
	if err != nil {
		return err
	}
	var l connector.Listing
	if b.Connector.Resume {
		l, err = c.Resume(ctx, connector.Position{At: previousListing.Position, Note: previousListing.Note})
	} else {
		l, err = o.listOf(b).get(ctx, c)
	}
	if err = errors.Join(err, c.Close()); err != nil {
		return err
	}
	o.listOf(b).set(l)
	return json.NewEncoder(w).Encode(l)
}

// Snapshot returns the snapshot of a table that List has listed, or "" for any other source.
func (o *Connectors) Snapshot(b *plan.Block) string {
	if t := o.listOf(b).listing.Table; t != nil {
		return t.Snapshot
	}
	return ""
}

// SetListing makes a source use a listing that List wrote, instead of listing its splits again.
func (o *Connectors) SetListing(b *plan.Block, r io.Reader) error {
	l := o.listOf(b)
	if err := json.NewDecoder(r).Decode(&l.listing); err != nil {
		return errs.E(errs.Corrupt, "read source listing", "%w", err)
	}
	l.known = true
	return nil
}

// Check implements local.Connectors.
func (o *Connectors) Check(ctx context.Context, b *plan.Block, uri string) error {
	c, err := o.client(b, uri)
	if err != nil {
		return err
	}
	return errors.Join(c.Check(ctx), c.Close())
}

// Publish implements local.Connectors.
func (o *Connectors) Publish(ctx context.Context, b *plan.Block, uri, id string, out []files.PartFile) ([]connector.Refused, error) {
	var files []*os.File
	for _, p := range out {
		files = append(files, p.File)
	}
	c, err := o.client(b, uri, files...)
	if err != nil {
		return nil, err
	}
	if len(out) > 0 && out[0].IsManifest {
		return nil, errors.Join(c.commit(ctx, id, partsOf(b, out)), c.Close())
	}
	refused, err := c.Publish(ctx, id, partsOf(b, out), strict(b))
	return refused, errors.Join(err, c.Close())
}

// BeginPublish implements local.Connectors.
func (o *Connectors) BeginPublish(ctx context.Context, b *plan.Block, uri, id string, f *os.File) (func(files.PartFile) ([]connector.Refused, error), error) {
	c, err := o.client(b, uri, f)
	if err != nil {
		return nil, err
	}
	p, err := c.Follow(ctx, id, 1, strict(b))
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return func(finalPart files.PartFile) ([]connector.Refused, error) {
		refused, err := p.End(partsOf(b, []files.PartFile{finalPart}))
		return refused, errors.Join(err, c.Close())
	}, nil
}

func partsOf(b *plan.Block, out []files.PartFile) []wire.Part {
	parts := make([]wire.Part, len(out))
	for i, p := range out {
		parts[i] = wire.Part{Rows: p.Rows, Size: p.Size, Header: p.Header, Archive: len(b.Files) > 0}
	}
	return parts
}

// strict reports whether a sink must write either all rows or none.
func strict(b *plan.Block) bool { return b.OnError != "dlq" && b.OnError != "skip" }

// Close stops all connectors that are still running.
func (o *Connectors) Close() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	var closeErr error
	for _, s := range o.sources {
		closeErr = errors.Join(closeErr, s.closePrefetched())
	}
	for _, c := range o.clients {
		closeErr = errors.Join(closeErr, c.Close())
	}
	return errors.Join(closeErr, o.spares.close())
}
