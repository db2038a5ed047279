package configuration

import (
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
)

// siteSections derives a section from each field of Site.
func siteSections(fields protoreflect.FieldDescriptors) (all []Section) {
	for i := range fields.Len() {
		f := fields.Get(i)
		s := Section{Name: siteName + "." + string(f.Name()), Field: f}
		s.setting = setting{read: s.readSite, put: s.putSite, expand: checkSiteEntries}
		switch {
		case f.Name() == "groups": // They only name gids, and the site cannot delete them.
			s.key = []protoreflect.Name{"gid"}
		case f.IsList():
			s.key = []protoreflect.Name{"name"}
			s.remove = removeFromSite
			s.recreatable = f.Name() == "users" || f.Name() == "reservations"
		}
		all = append(all, s)
	}
	return all
}

func (s Section) readSite(ctx context.Context, w *workspace) (records []proto.Message, err error) {
	if w.site == nil {
		if w.site, err = serverOf[v1.SiteServiceServer](w).Get(ctx, &v1.GetSiteRequest{}); err != nil {
			return nil, err
		}
	}
	for _, record := range s.Records(&v1.Configuration{Site: w.site}) {
		records = append(records, copySettings(record.ProtoReflect().New(), record.ProtoReflect()))
	}
	return records, nil
}

// hasEnded reports whether a record is a past reservation. These are ignored, so that a file stays valid.
func hasEnded(record proto.Message) bool {
	r, ok := record.(*v1.Reservation)
	return ok && 0 < r.Start && r.Start < r.End && r.End <= time.Now().Unix()
}

func checkSiteEntries(_ context.Context, _ *workspace, entries []entry) ([]entry, error) {
	defaultPartition := ""
	for _, e := range entries {
		p, _ := e.record.(*v1.Partition)
		if !p.GetIsDefault() {
			continue
		}
		if defaultPartition != "" {
			return nil, errs.E(errs.Invalid, "", "partition %s is already the default", defaultPartition).WithField(e.path + ".is_default").WithHint("keep only one default partition")
		}
		defaultPartition = p.Name
	}
	return slices.DeleteFunc(entries, func(e entry) bool { return hasEnded(e.record) }), nil
}

func (s Section) putSite(ctx context.Context, w *workspace, old, record proto.Message) error {
	// The site keeps an omitted directory that has herds, and an empty directory is a setting. Removal takes two puts.
	if before, _ := old.(*v1.User); len(before.GetDirectory().GetHerds()) > 0 && record.(*v1.User).Directory == nil {
		emptied := proto.CloneOf(record.(*v1.User))
		emptied.Directory = &v1.UserDirectory{}
		if err := s.putSite(ctx, w, nil, emptied); err != nil {
			return err
		}
	}
	c := &v1.Configuration{}
	s.Add(c, proto.Clone(record))
	site.ClearOmitted(c.Site) // A configuration describes the whole record.
	return call(ctx, w, v1.SiteServiceServer.Put, &v1.PutSiteRequest{Site: c.Site})
}

func removeFromSite(ctx context.Context, w *workspace, record proto.Message) error {
	// Deleting a partition that was omitted by mistake would leave its jobs without nodes.
	if p, ok := record.(*v1.Partition); ok {
		if err := jobs.CheckPartitionUnused(w.draft.View(), p.Name); err != nil {
			return err
		}
	}
	m := record.ProtoReflect()
	kind := strings.TrimPrefix(strings.TrimPrefix(strings.ToLower(string(m.Descriptor().Name())), "job"), "submit")
	req := &v1.DeleteFromSiteRequest{Kind: kind, Name: m.Get(m.Descriptor().Fields().ByName("name")).String()}
	if err := w.validate(req); err != nil {
		return err
	}
	return call(ctx, w, v1.SiteServiceServer.Delete, req)
}
