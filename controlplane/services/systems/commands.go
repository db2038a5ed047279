package systems

import (
	"cmp"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/system"
)

const (
	cmdPut     = "systems.put"
	cmdPromote = "systems.promote"
	cmdDelete  = "systems.delete"

	cmdPutExtension    = "systems.put_extension"
	cmdDeleteExtension = "systems.delete_extension"
)

func register(reg *barn.Registry) {
	reg.Handle(cmdPut, 1, barn.JSONHandler(put))
	reg.Handle(cmdPromote, 1, barn.JSONHandler(promote))
	reg.Handle(cmdDelete, 1, barn.JSONHandler(remove))
	reg.Handle(cmdPutExtension, 1, barn.JSONHandler(putExtension))
	reg.Handle(cmdDeleteExtension, 1, barn.JSONHandler(removeExtension))
}

func put(tx *barn.Tx, m barn.Meta, req *v1.PutSystemRequest) (*v1.System, error) {
	op, v := "put system "+req.Name, req.Version
	tx.Audit(map[string]string{"system": req.Name, "digest": v.Digest, "source": v.Source})
	existing, _, err := site.Systems.Get(tx, req.Name)
	switch {
	case err != nil:
		return nil, err
	case v.Kernel != "":
		return nil, errs.E(errs.Invalid, op, "this is an extension, not a system").WithField("version.kernel").WithHint("use `runink extension put`")
	case v.Arch != "" && cmp.Or(existing.GetCurrent().GetArch(), v.Arch) != v.Arch:
		return nil, errs.E(errs.Conflict, op, "the current version is for %s, but this one is for %s", existing.Current.Arch, v.Arch).WithHint("choose another name")
	case len(v.Signature) == 0 && len(existing.GetCurrent().GetSignature()) > 0:
		return nil, errs.E(errs.Conflict, op, "the current version is signed, but this one is not").WithHint("add --keys, or choose another name")
	}
	if err := resolveVersion(tx, m, op, "version", v); err != nil {
		return nil, err
	}
	return changeSystem(tx, req.Name, func(s *v1.System) {
		s.Next = v
		if s.Current == nil {
			s.Current, s.Next = v, nil
		}
	})
}

// resolveVersion validates a version against its blob, and fills in its size and import time.
func resolveVersion(tx *barn.Tx, m barn.Meta, op, field string, v *v1.SystemVersion) error {
	const hint = "use `runink system put` or `runink extension put`"
	blob, ok, err := artifacts.Lookup(tx, v.Digest)
	switch {
	case err != nil:
		return err
	case !ok || !blob.OwnedBy(system.Owner):
		return errs.E(errs.NotFound, op, "blob %s was not uploaded as a system", v.Digest).WithField(field + ".digest").WithHint(hint)
	case v.Blocks*system.BlockSize > blob.Size:
		return errs.E(errs.Invalid, op, "the blob has fewer than %d blocks", v.Blocks).WithField(field + ".blocks").WithHint(hint)
	}
	v.Size, v.Imported = blob.Size, timestamppb.New(m.Time)
	return nil
}

// promotion is the payload of cmdPromote. The command does nothing if another version has been uploaded in the
// meantime.
type promotion struct {
	Name   string `json:"name"`
	Digest string `json:"digest"`
}

func promote(tx *barn.Tx, _ barn.Meta, p promotion) (any, error) {
	tx.Audit(map[string]string{"system": p.Name, "digest": p.Digest})
	return changeSystem(tx, p.Name, func(s *v1.System) {
		if s.Next.GetDigest() == p.Digest {
			s.Previous, s.Current, s.Next = s.Current, s.Next, nil
		}
	})
}

func remove(tx *barn.Tx, _ barn.Meta, name string) (any, error) {
	op := "delete system " + name
	tx.Audit(map[string]string{"system": name})
	if _, err := site.System(tx, name); err != nil {
		return nil, err
	}
	partitions, err := site.Partitions(tx)
	if err != nil {
		return nil, err
	}
	for _, p := range partitions {
		if p.System == name {
			return nil, errs.E(errs.Conflict, op, "partition %s still uses this system", p.Name).WithHint("assign another system to the partition with `runink partition put`")
		}
	}
	return changeSystem(tx, name, func(s *v1.System) { s.Current, s.Next, s.Previous = nil, nil, nil })
}

// changeSystem edits a system and updates the references to its versions' blobs. A system that is left without a
// current version is deleted.
func changeSystem(tx *barn.Tx, name string, edit func(*v1.System)) (*v1.System, error) {
	s, ok, err := site.Systems.Get(tx, name)
	if err != nil {
		return nil, err
	} else if !ok {
		s = &v1.System{Name: name}
	}
	referrer := system.Owner + "-" + name
	for _, v := range site.Versions(s) {
		artifacts.Unref(tx, v.Digest, referrer)
	}
	edit(s)
	if s.Current == nil {
		site.Systems.Delete(tx, name)
		return s, nil
	}
	for _, v := range site.Versions(s) {
		artifacts.Ref(tx, v.Digest, referrer)
	}
	return s, site.Systems.Put(tx, name, s)
}
