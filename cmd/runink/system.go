package main

import (
	"cmp"
	"crypto/ecdsa"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/node/system"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/signer"
	"github.com/runink/runink/slice/rootfs/pack"
)

func newSystemCmd() *cobra.Command {
	put := newSystemPutCmd()
	list := withOutputFlag(&cobra.Command{
		Use: "list", Short: "List systems and the number of nodes that have each", Args: cobra.NoArgs, Example: "  runink system list",
		RunE: replyPrinter(v1.NewSystemServiceClient, v1.SystemServiceClient.List, &v1.ListSystemsRequest{},
			func(w io.Writer, all *v1.ListSystemsResponse) {
				row(w, "NAME", "VERSION", "NEXT", "SIZE", "NODES", "HOOKS", "FROM")
				for _, s := range all.Systems {
					newest := cmp.Or(s.Next, s.Current)
					row(w, s.Name, versionText(s.Current), versionText(s.Next), fmt.Sprint(newest.Size>>20, "Mi"),
						fmt.Sprintf("%d/%d", s.NodesWithNewest, s.Nodes), newest.Hooks, newest.Source)
				}
			}),
	})
	remove := &cobra.Command{
		Use: "delete SYSTEM", Short: "Delete a system (running jobs continue)", Args: exactArgs(1, "SYSTEM"), Example: "  runink system delete debian",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewSystemServiceClient(c).Delete, &v1.DeleteSystemRequest{Name: c.args[0]})
		}),
	}
	addOutputFlag(put)
	return clientGroup(&cobra.Command{Use: "system", Short: "Manage systems: the root file systems of batch jobs", Example: put.Example}, put, list, remove)
}

func versionText(v *v1.SystemVersion) string {
	if v == nil {
		return "-"
	}
	return fmt.Sprintf("%.12s", strings.TrimPrefix(v.Digest, "sha256:"))
}

func newSystemPutCmd() *cobra.Command {
	var sourcePath, keys string
	var fromHost bool
	c := &cobra.Command{
		Use: "put SYSTEM", Short: "Upload a system or a new version of one", Args: exactArgs(1, "SYSTEM"),
		Long: `Pack a Linux distribution into a single verified root file system image and store it in the cluster. Nodes
in the partitions that use the system download it. A new version becomes current when 90% of those nodes
have it; running jobs keep their version. The command requires mksquashfs, and skopeo to pull from a
registry.`,
		Example: "  runink system put debian --from debian.tar\n  runink system put debian --from-host",
		RunE: withAPI(func(c *clusterCmd) (err error) {
			if fromHost == (sourcePath != "") {
				return badUsage(c, "specify either --from or --from-host")
			}
			temp, err := os.MkdirTemp("", "runink-system-")
			if err != nil {
				return errs.E(errs.Exhausted, c.CommandPath(), "%w", err).WithHint("set TMPDIR to a directory with enough free space for the system")
			}
			defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
			s, err := putSystem(c, c.args[0], cmp.Or(sourcePath, "/"), keys, temp)
			if err != nil {
				return err
			}
			return emit(c, s, func(w io.Writer) {
				if s.Next == nil {
					fmt.Fprintf(w, "system %s is at version %s\n", s.Name, versionText(s.Current))
				} else {
					fmt.Fprintf(w, "system %s switches to version %s once its nodes have downloaded it; run `runink system list` to see the progress\n", s.Name, versionText(s.Next))
				}
			})
		}),
	}
	c.Flags().StringVar(&sourcePath, "from", "", "`SOURCE`: a directory, a tar or SIF file, an OCI layout, or docker://REGISTRY/IMAGE")
	c.Flags().StringVar(&keys, "keys", "", signingKeysHelp)
	c.Flags().BoolVar(&fromHost, "from-host", false, "use this machine's system directories as the source")
	return c
}

func putSystem(c *clusterCmd, name, sourcePath, keys, temp string) (*v1.System, error) {
	key, err := loadSigningKey(keys)
	if err != nil {
		return nil, err
	}
	ctx, systems := c.Context(), v1.NewSystemServiceClient(c)
	all, err := systems.List(ctx, &v1.ListSystemsRequest{})
	if err != nil {
		return nil, err
	}
	source, err := pack.Open(ctx, sourcePath, temp)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	for _, s := range all.Systems {
		if newest := cmp.Or(s.Next, s.Current); s.Name == name && newest.SourceDigest == source.Digest && (key == nil || signedBy(key, newest)) {
			eprintf(c, "the source has not changed\n")
			return s, nil
		}
	}
	p, err := source.Pack(ctx)
	if err != nil {
		return nil, err
	}
	if n := len(p.OmittedPaths); n > 0 {
		eprintf(c, "skipped %d files and directories that no job could read, such as /%s\n", n, strings.Join(p.OmittedPaths[:min(n, 3)], ", /"))
	}
	for feature, path := range mapsx.Sorted(p.Unsupported) {
		eprintf(c, "warning: the system contains /%s, but Runink does not support %s; see docs/jobs/commands.md for alternatives\n", path, feature)
	}
	digest, _, err := newUploader(c.Client, system.Owner, c.ErrOrStderr()).file(ctx, name, p.File)
	if err != nil {
		return nil, err
	}
	v := &v1.SystemVersion{Digest: digest, RootHash: p.RootHash, Blocks: p.Blocks, Hooks: p.Hooks, Arch: p.Arch, Source: sourcePath, SourceDigest: source.Digest}
	if err := signVersion(key, signer.System, name, v); err != nil {
		return nil, err
	}
	return systems.Put(ctx, &v1.PutSystemRequest{Name: name, Version: v})
}

const signingKeysHelp = "`FOLDER` with the signing keys, for nodes that have runink.signer"

// loadSigningKey loads the signing key from dir. It returns nil if dir is empty.
func loadSigningKey(dir string) (*ecdsa.PrivateKey, error) {
	if dir == "" {
		return nil, nil
	}
	return signer.LoadKey(dir)
}

func signVersion(key *ecdsa.PrivateKey, kind, name string, v *v1.SystemVersion) (err error) {
	if key != nil {
		v.Signature, err = signer.Sign(key, signer.Statement{Kind: kind, Name: name, Digest: system.SignedDigest(v), Time: time.Now().Unix()})
	}
	return err
}

func signedBy(key *ecdsa.PrivateKey, v *v1.SystemVersion) bool {
	_, fingerprint, readErr := signer.Read(v.Signature)
	want, err := pki.Fingerprint(key.Public())
	return readErr == nil && err == nil && fingerprint == want
}
