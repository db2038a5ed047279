package catalog

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/data/logicaltype"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

const opGet = "get dataset"

// maxReadersOrWriters limits the number of writers, and the number of readers, in a response.
const maxReadersOrWriters = 1000

// viewFor returns an up-to-date view for a request about a dataset. If the caller cannot access the dataset's herd,
// the dataset is reported as not found.
func (s *Server) viewFor(ctx context.Context, op, name string) (barn.View, error) {
	herd, _, err := dataset.Split(name)
	if err != nil {
		return barn.View{}, err
	}
	if !service.CallerOf(ctx).InHerd(herd) {
		return barn.View{}, datasetNotFound(op, name)
	}
	return s.FreshView(ctx)
}

// Get implements CatalogService.
func (s *Server) Get(ctx context.Context, req *v1.GetCatalogRequest) (*v1.CatalogDataset, error) {
	v, err := s.viewFor(ctx, opGet, req.GetName())
	if err != nil {
		return nil, err
	}
	e, err := mustFind(v, opGet, req.GetName())
	if err != nil {
		return nil, err
	}
	if req.GetAsDeclared() {
		e.Metadata.Columns = nil
	}
	out := e.summary()
	if err := e.addColumns(v, out, cmp.Or(req.GetVersion(), e.Current.Number)); err != nil {
		return nil, err
	}
	for written, list := range map[bool]*[]*v1.CatalogUser{true: &out.Writers, false: &out.Readers} {
		users, err := governance.DatasetUsages(v, e.name(), written)
		if err != nil {
			return nil, err
		}
		for _, u := range users[:min(len(users), maxReadersOrWriters)] {
			*list = append(*list, usageToProto(&u))
		}
	}
	if req.GetQualityRules() {
		if out.Quality, err = s.rulesOf(ctx, v, &e); err != nil {
			return nil, err
		}
	}
	if req.GetLastRun() {
		s.addLastRuns(ctx, v, out)
	}
	_, names := e.labels()
	for _, name := range names {
		if t, ok, err := terms.Get(v, e.Herd+"/"+name); err != nil {
			return nil, err
		} else if ok {
			out.Glossary = append(out.Glossary, t.toAPI())
		}
	}
	return out, nil
}

func (e *entry) summary() *v1.CatalogDataset {
	return &v1.CatalogDataset{
		Name: e.name(), Owner: e.Metadata.Owner, Description: e.Metadata.Description, Tags: e.Metadata.Tags, Terms: e.Metadata.Terms,
		Deprecated: e.Metadata.Deprecated, Version: e.Current.Number, Pii: e.hasPII(), Masked: e.Masked, Seen: timestamppb.New(e.LastUsedAt),
	}
}

// hasPII reports whether the dataset contains unmasked personal data.
func (e *entry) hasPII() bool {
	return !e.Masked && slices.ContainsFunc(e.Current.Fields, func(f plan.Field) bool { return f.PII != "" })
}

// addColumns adds the list of versions to out, and the columns of the version with the given number.
func (e *entry) addColumns(r barn.Reader, out *v1.CatalogDataset, number int32) error {
	all, err := versions.List(r, e.key()+"/")
	if err != nil || number == 0 {
		return err
	}
	if e.Current.Number != 0 {
		all = append(all, e.Current)
	}
	slices.SortFunc(all, func(a, b version) int { return cmp.Compare(b.Number, a.Number) })
	for _, v := range all {
		out.Versions = append(out.Versions, &v1.CatalogVersion{
			Version: v.Number, Digest: v.Digest, Contract: v.Contract, Origin: v.Origin, Time: timestamppb.New(v.Time), Verdict: v.Verdict,
		})
		if v.Number == number {
			out.Version, out.Columns = number, v.columns(e.Metadata.Columns)
		}
	}
	if len(out.Columns) == 0 {
		return errs.E(errs.NotFound, opGet, "dataset %q has no version %d", e.name(), number).WithField("version").
			WithHint("run `runink catalog get` without a version to list the versions")
	}
	return nil
}

func usageToProto(u *governance.DatasetUsage) *v1.CatalogUser {
	out := &v1.CatalogUser{Kind: u.Kind, Name: u.Name, Run: u.Run, Time: timestamppb.New(u.Time), Uri: u.URI, Columns: u.Columns}
	for _, f := range u.Fields {
		out.Columns = append(out.Columns, f.Name)
	}
	return out
}

// Set implements CatalogService.
func (s *Server) Set(ctx context.Context, req *v1.SetCatalogRequest) (*v1.CatalogDataset, error) {
	if _, err := s.viewFor(ctx, opSet, req.GetName()); err != nil {
		return nil, err
	}
	c := setPayload{Name: req.GetName(), Owner: req.Owner, Deprecated: req.Deprecated}
	for _, d := range req.GetEdits() {
		c.Edits = append(c.Edits, edit{d.GetColumn(), d.Description, d.GetAddTags(), d.GetRemoveTags(), d.GetAddTerms(), d.GetRemoveTerms()})
	}
	if err := s.host.Propose(ctx, cmdSet, c, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	if slices.ContainsFunc(c.Edits, func(d edit) bool { return slices.ContainsFunc(d.AddTags, isPIITag) }) {
		herd, _, _ := strings.Cut(c.Name, "/")
		if err := s.markCopies(ctx, herd); err != nil {
			return nil, err
		}
	}
	return s.Get(ctx, &v1.GetCatalogRequest{Name: req.GetName()})
}

// Import implements CatalogService.
func (s *Server) Import(ctx context.Context, req *v1.ImportCatalogRequest) (*v1.ImportCatalogResponse, error) {
	r, err := reportOf(req)
	if err != nil {
		return nil, err
	}
	if !service.CallerOf(ctx).InHerd(r.Herd) {
		return nil, errs.E(errs.Denied, opImport, "you may not change the catalog of herd %q", r.Herd).WithField("dataset.name").
			WithHint("ask an admin of that herd for the runner role")
	}
	v, err := s.FreshView(ctx)
	if err != nil {
		return nil, err
	}
	out := &v1.ImportCatalogResponse{}
	e, ok, err := find(v, req.GetDataset().GetName())
	if ok && err == nil {
		r.URI = e.URI
		if len(e.Current.Fields) > 0 && len(r.Fields) > 0 {
			out.Impact, err = e.writeImpact(v, "", e.Current.Fields, r.Fields)
		}
	}
	if err == nil {
		err = s.host.Propose(ctx, cmdImport, r, req.GetRequestId(), nil)
	}
	if err == nil && addMarks(nil, r.Fields) != nil {
		err = s.markCopies(ctx, r.Herd)
	}
	if err == nil {
		out.Dataset, err = s.Get(ctx, &v1.GetCatalogRequest{Name: governance.DatasetID(r.Herd, r.URI)})
	}
	return out, err
}

func reportOf(req *v1.ImportCatalogRequest) (r Report, err error) {
	d := req.GetDataset()
	if r.Herd, r.URI, err = dataset.Split(d.GetName()); err != nil {
		return r, err
	}
	if len(r.URI) > dataset.MaxURI || !strings.Contains(r.URI, "://") {
		return r, errs.E(errs.Invalid, opImport, "%.200q is not a URI of at most %d bytes", r.URI, dataset.MaxURI).WithField("dataset.name").
			WithHint("use a URI such as file://out/orders.csv or s3://lake/orders")
	}
	if n := len(d.GetColumns()); n > dataset.MaxColumns {
		return r, errs.E(errs.Invalid, opImport, "the dataset has %d columns; the limit is %d", n, dataset.MaxColumns).WithField("dataset.columns").
			WithHint("split it into several datasets")
	}
	r.Contract = req.GetContract()
	r.About = plan.About{
		Owner: d.GetOwner(), Deprecated: d.GetDeprecated(), Description: d.GetDescription(), Tags: d.GetTags(), Terms: d.GetTerms(),
	}
	var columnDocs map[string]plan.Documentation
	r.Fields, columnDocs = dataset.Fields(d.GetColumns())
	if len(columnDocs) < len(r.Fields) {
		return r, errs.E(errs.Invalid, opImport, "two columns have the same name").WithField("dataset.columns").WithHint("rename one of them")
	}
	for name, m := range columnDocs {
		setColumn(&r.About, name, m)
	}
	return r, nil
}

// Delete implements CatalogService.
func (s *Server) Delete(ctx context.Context, req *v1.DeleteCatalogRequest) (*v1.DeleteCatalogResponse, error) {
	if _, err := s.viewFor(ctx, opDelete, req.GetName()); err != nil {
		return nil, err
	}
	return &v1.DeleteCatalogResponse{}, s.host.Propose(ctx, cmdDelete, req.GetName(), req.GetRequestId(), nil)
}

func (t *term) toAPI() *v1.CatalogTerm {
	return &v1.CatalogTerm{Herd: t.Herd, Name: t.Name, Definition: t.Definition}
}

// SetTerm implements CatalogService.
func (s *Server) SetTerm(ctx context.Context, req *v1.SetCatalogTermRequest) (*v1.CatalogTerm, error) {
	t := term{req.GetHerd(), req.GetName(), strings.TrimSpace(req.GetDefinition())}
	return t.toAPI(), s.host.Propose(ctx, cmdTerm, t, req.GetRequestId(), nil)
}

// ListTerms implements CatalogService.
func (s *Server) ListTerms(ctx context.Context, req *v1.ListCatalogTermsRequest) (*v1.ListCatalogTermsResponse, error) {
	v, err := s.host.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	out := &v1.ListCatalogTermsResponse{}
	return out, terms.Each(v, "", func(t term) bool {
		if service.CallerOf(ctx).InHerd(t.Herd) && cmp.Or(req.GetHerd(), t.Herd) == t.Herd {
			out.Terms = append(out.Terms, t.toAPI())
		}
		return true
	})
}

// columns returns the version's columns in API form. Other tools have their own type names, which are left as they are.
func (v *version) columns(docs map[string]plan.Documentation) []*v1.CatalogColumn {
	columns := dataset.Columns(v.Fields, docs)
	if strings.HasPrefix(v.Origin, governance.KindPipeline+" ") || strings.HasPrefix(v.Origin, importReporter) {
		for i, c := range columns {
			c.LogicalType = logicaltype.Of(&v.Fields[i])
		}
	}
	return columns
}
