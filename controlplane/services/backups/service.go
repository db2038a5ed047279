// Package backups implements BackupService. The leader writes backups of the state and of the artifacts to a store,
// and replaces lost artifacts from there.
//
// A backup is recorded only after it has been read back and loaded. Files are deleted only if no recorded backup
// needs them, and only in the cluster's own folder. Secrets stay sealed, and their key never reaches the store.
package backups

import (
	"cmp"
	"context"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/backupstore"
	"github.com/runink/runink/internal/bucket"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
)

const (
	opSet      = "configure backups"
	off        = "off"
	setCommand = "runink cluster backups set STORE"
	nowCommand = "runink cluster backups now"

	defaultEvery, minEvery, maxEvery = 6 * time.Hour, time.Minute, 31 * 24 * time.Hour
	defaultKeep, maxKeep             = 28, 1000

	probeTimeout = 20 * time.Second
)

// Service defines BackupService. allowed returns an error while a state is not fit for a backup.
func Service(allowed func(barn.View) error) service.Definition {
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	return service.Definition{
		Desc: &v1.BackupService_ServiceDesc,
		REST: v1.RegisterBackupServiceHandler,
		Rules: map[string]service.Rule{
			v1.BackupService_Set_FullMethodName:    operators,
			v1.BackupService_Get_FullMethodName:    operators,
			v1.BackupService_Start_FullMethodName:  operators,
			v1.BackupService_GetKey_FullMethodName: {Allow: operators.Allow, Route: service.ToAny}, // A backup can be taken without a leader.
		},
		New:        func(h *service.Host, _ *runs.Manager) any { return &server{h: h, allowed: allowed} },
		Commands:   register,
		Recovering: leaveFolder,
		Restoring:  keepState,
	}
}

type server struct {
	v1.UnimplementedBackupServiceServer
	h       *service.Host
	allowed func(barn.View) error
	client  bucket.Client
	stats   singleflight.Group // by path
}

// GetKey implements BackupService.
func (s *server) GetKey(ctx context.Context, req *v1.GetBackupKeyRequest) (*v1.BackupKey, error) {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	kek, err := s.h.Keys.Sealing(v)
	if id := req.GetRecoveryKeyId(); id != "" {
		if kek, err = s.h.Keys.Key(id); err != nil {
			return nil, errs.E(errs.NotFound, "get backup key", "the cluster does not have recovery key %s", id).WithField("recovery_key_id")
		}
	}
	if err != nil {
		return nil, err
	}
	key := backupstore.KeyOf(kek)
	s.h.Reads.Add(ctx, service.Read{Kind: "backup", Object: "key " + key.ID})
	return &v1.BackupKey{RecoveryKeyId: key.ID, Secret: key.Secret}, nil
}

// Set implements BackupService.
func (s *server) Set(ctx context.Context, req *v1.SetBackupsRequest) (*v1.Backups, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	var p setPayload
	if req.Uri != off {
		if p.settings, err = s.checkSettings(ctx, req); err != nil {
			return nil, err
		}
		if p.Keys, err = s.h.Secrets.Seal(v, keysPath, []byte(req.Credentials)); err != nil {
			return nil, err
		}
	}
	if err := s.h.Propose(barn.Essential(ctx), cmdSet, p, req.RequestId, nil); err != nil {
		return nil, err
	}
	return s.Get(ctx, nil)
}

func (s *server) checkSettings(ctx context.Context, req *v1.SetBackupsRequest) (settings, error) {
	location, keys, err := backupstore.Access{URI: req.Uri, Endpoint: req.Endpoint, Region: req.Region, CA: req.Ca, Credentials: req.Credentials}.Parse()
	set := settings{Location: location, Every: cmp.Or(req.Every.AsDuration(), defaultEvery), Keep: cmp.Or(int(req.Keep), defaultKeep)}
	switch {
	case err != nil:
		return set, err
	case set.Every < minEvery || set.Every > maxEvery:
		return set, errs.E(errs.Invalid, opSet, "the interval %s is out of range", set.Every).WithField("every").WithHint("use 1m to 744h")
	case set.Keep < 1 || set.Keep > maxKeep:
		return set, errs.E(errs.Invalid, opSet, "cannot keep %d backups", set.Keep).WithField("keep").WithHint("use 1 to %d", maxKeep)
	case location.Dir != "" && !filepath.IsAbs(location.Dir):
		return set, errs.E(errs.Invalid, opSet, "%q is not an absolute path", req.Uri).WithField("uri").WithHint("use s3://BUCKET/PREFIX, a directory on the control nodes, or off")
	case strings.HasPrefix(filepath.Clean(location.Dir)+"/", nodecfg.StateDir+"/"):
		return set, errs.E(errs.Invalid, opSet, "%s is on the state disk, and would be lost with it", location.Dir).WithField("uri").WithHint("use an S3 store, or a shared directory")
	case location.Dir != "" && s.h.Image != "":
		return set, errs.E(errs.Invalid, opSet, "%s boots the image, whose server has no shared directories", s.h.Node).WithField("uri").WithHint("use an S3 store")
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if err = s.checkDirectory(ctx, location); err == nil {
		err = probe(ctx, location.Store(keys, &s.client))
	}
	if err != nil {
		// Do not return Unavailable, because clients would retry the request.
		return set, errs.E(errs.Invalid, opSet, "nothing was changed: %s", err.Error()).WithHint("%s", hintOf(err))
	}
	return set, nil
}

// Start implements BackupService.
func (s *server) Start(ctx context.Context, req *v1.StartBackupRequest) (*v1.Backups, error) {
	if err := s.h.Propose(barn.Essential(ctx), cmdStart, struct{}{}, req.RequestId, nil); err != nil {
		return nil, err
	}
	return s.Get(ctx, nil)
}

// Get implements BackupService.
func (s *server) Get(ctx context.Context, _ *v1.GetBackupsRequest) (*v1.Backups, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	st, err := readState(v)
	if err != nil || !st.isOn() {
		return &v1.Backups{}, err
	}
	c, _, err := identity.ReadCluster(v)
	if err != nil {
		return nil, err
	}
	out := &v1.Backups{
		Uri: st.Location.String(), Endpoint: st.Location.Bucket.Endpoint, Region: st.Location.Bucket.Region,
		Every: durationpb.New(st.Every), Keep: int32(st.Keep), Pending: st.isRequested(c),
	}
	if f := st.Failure; f != nil {
		out.Problem = "on " + f.Node + ": " + f.Reason
		out.Hint = f.Hint
	}
	for _, b := range st.Backups {
		out.Backups = append(out.Backups, &v1.StoredBackup{
			Uri: st.uriOf(b), Time: timestamppb.New(b.Time), Size: b.Size, Artifacts: int64(b.Artifacts), LostArtifacts: int64(b.Lost), RecoveryKeyId: b.KEK,
		})
	}
	return out, nil
}
