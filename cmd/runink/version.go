package main

import (
	"errors"
	"io"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/buildinfo"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
)

// versions holds the version information of this binary and of the cluster.
type versions struct {
	Version string `json:"version"`
	Go      string `json:"go"`
	System  string `json:"system"`
	Program string `json:"program"` // digest of the binary
	// StateVersion is the newest state version that this binary supports as a control node.
	StateVersion uint16 `json:"state_version"`
	// Commit is the time of the commit that the image was built from, and Image is the image's digest. Both are set
	// only if the machine booted from an image.
	Commit  *time.Time       `json:"commit_time,omitempty"`
	Image   string           `json:"image,omitempty"`
	Cluster *clusterVersions `json:"cluster,omitempty"`
}

type clusterVersions struct {
	Name   string        `json:"name"`
	Server nodeVersion   `json:"server"` // the control node that responded
	Nodes  []nodeVersion `json:"nodes"`
}

type nodeVersion struct {
	Node    string `json:"node"`
	Role    string `json:"role,omitempty"`
	State   string `json:"state,omitempty"`
	Version string `json:"version"`
	Go      string `json:"go,omitempty"`
	Image   string `json:"image"`
}

func newVersionCmd() *cobra.Command {
	var clientOnly bool
	c := &cobra.Command{
		Use:   "version",
		Short: "Show the client, server and node versions",
		Long: `Show this binary's version, Go version and digest (builds are reproducible), and on a node the image that it
booted from. If a cluster is configured, also show the versions of the responding control node and of every
node.`,
		Example: `  runink version
  runink version --client -o json`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return showVersion(c, nodecfg.ImageFile, clientOnly) },
	}
	addClientFlags(c)
	addOutputFlag(c)
	c.Flags().BoolVar(&clientOnly, "client", false, "show only the client version, without contacting the cluster")
	return c
}

// showVersion prints the version information. The local version is printed even if the cluster does not respond.
func showVersion(c *cobra.Command, imageFile string, clientOnly bool) error {
	v, err := localVersions(imageFile)
	if err != nil {
		return err
	}
	var clusterErr error
	if !clientOnly {
		v.Cluster, clusterErr = fetchClusterVersions(c)
	}
	if err := emitJSON(c, v, v.print); err != nil {
		return err
	}
	return clusterErr
}

func localVersions(imageFile string) (versions, error) {
	b := buildinfo.Read()
	v := versions{Version: b.Version, Go: b.Go, System: b.OS + "/" + b.Arch, StateVersion: barn.StateVersion}
	var err error
	if v.Program, err = buildinfo.Digest(); err != nil {
		return v, err
	}
	image, err := nodecfg.LoadImage(imageFile)
	if err != nil && !errors.Is(err, errs.NotFound) { // a regular host has no image
		return v, err
	}
	v.Image = image.Version
	if !image.Time.IsZero() {
		v.Commit = &image.Time
	}
	return v, nil
}

// fetchClusterVersions returns the versions in the configured cluster, or nil if no cluster is configured.
func fetchClusterVersions(c *cobra.Command) (*clusterVersions, error) {
	cfg, err := clientconfig.Load()
	if err != nil {
		return nil, err
	}
	if cfg.Current == "" && flagOrEnv(c, "context", envContext) == "" {
		return nil, nil
	}
	var out *clusterVersions
	err = withAPI(func(c *clusterCmd) error {
		st, err := v1.NewClusterServiceClient(c).Status(c.Context(), &v1.ClusterStatusRequest{})
		if err != nil {
			return err
		}
		list, err := v1.NewNodeServiceClient(c).List(c.Context(), &v1.ListNodesRequest{})
		if err != nil {
			return err
		}
		out = &clusterVersions{
			Name: st.GetName(), Nodes: []nodeVersion{},
			Server: nodeVersion{Node: st.GetAnsweredBy(), Version: st.GetVersion(), Go: st.GetGoVersion(), Image: st.GetImageDigest()},
		}
		for _, n := range list.GetNodes() {
			out.Nodes = append(out.Nodes, nodeVersion{Node: n.GetName(), Role: n.GetRole(), State: nodeState(n), Version: n.GetVersion(), Image: n.GetImageDigest()})
		}
		return nil
	})(c, nil)
	return out, err
}

func (v *versions) print(w io.Writer) {
	row(w, "version", v.Version)
	row(w, "go", v.Go)
	row(w, "system", v.System)
	row(w, "program", v.Program)
	optionalRow(w, "image", v.Image)
	if v.Commit != nil {
		row(w, "commit", v.Commit.Format(time.RFC3339))
	}
	if v.Cluster == nil {
		return
	}
	row(w, "cluster", v.Cluster.Name)
	row(w, "server", v.Cluster.Server.Version+" on "+v.Cluster.Server.Node+", "+v.Cluster.Server.Go)
	optionalRow(w, "server image", v.Cluster.Server.Image)
	nextTable(w, "NODE", "ROLE", "STATE", "VERSION", "IMAGE")
	for _, n := range v.Cluster.Nodes {
		row(w, n.Node, n.Role, n.State, n.Version, n.Image)
	}
}
