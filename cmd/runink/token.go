package main

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
)

func newTokenCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "token", Short: "Manage single-use join tokens for nodes",
		Example: "  runink token create --node n4 --role worker",
	}, newTokenCreateCmd(), newTokenListCmd(), newTokenRevokeCmd())
}

// tokenFlags are the flags of the commands that create a join token.
type tokenFlags struct {
	role  string
	ttl   time.Duration
	quiet bool
}

func (f *tokenFlags) add(c *cobra.Command) {
	c.Flags().StringVar(&f.role, "role", "worker", "node role: control, worker or control+worker")
	c.Flags().DurationVar(&f.ttl, "ttl", 15*time.Minute, "token lifetime, up to 15m")
	c.Flags().BoolVarP(&f.quiet, "quiet", "q", false, "print only the kernel arguments")
}

func (f *tokenFlags) check() error { return checkDuration("--ttl", f.ttl, 15*time.Minute) }

// create creates a token for a node, and warns if the token would replace an existing node.
func (f *tokenFlags) create(c *clusterCmd, node string) (*v1.CreateTokenResponse, error) {
	nodes := v1.NewNodeServiceClient(c)
	// The lookup comes first, so that nothing delays printing the token. Its error is ignored, because creating the
	// token then hits the same error and reports it.
	existing, lookupErr := nodes.Get(c.Context(), &v1.GetNodeRequest{Name: node})
	resp, err := nodes.CreateToken(c.Context(), &v1.CreateTokenRequest{Node: node, Role: f.role, TtlSeconds: int64(f.ttl / time.Second)})
	if err == nil && lookupErr == nil {
		eprintf(c, "note: node %s already exists and is %s; the machine that uses this token replaces it, and the existing node's key is revoked\n", node, existing.GetState())
	}
	return resp, err
}

func newTokenCreateCmd() *cobra.Command {
	var node string
	var token tokenFlags
	c := &cobra.Command{
		Use: "create --node NAME --role ROLE", Short: "Create a join token and print the node's kernel arguments", Args: cobra.NoArgs,
		Long: `Create a single-use token that lets one node join with the given name and role. The token is shown only
once, as part of a ready-to-use kernel command line. For a worker, the output also includes the command
that joins a regular host as that node.`,
		Example: `  runink token create --node n4 --role worker
  runink token create --node n2 --role control+worker --ttl 5m`,
		RunE: withAPI(func(c *clusterCmd) error {
			if err := token.check(); err != nil {
				return err
			}
			if node == "" {
				return missingFlag("token create", "--node").WithHint("specify the node that the token is for, such as --node n4")
			}
			resp, err := token.create(c, node)
			if err != nil {
				return err
			}
			if token.quiet {
				printLine(c, resp.GetCommandLine())
				return nil
			}
			return emit(c, resp, func(w io.Writer) {
				fmt.Fprintf(w, "Token %s admits node %s as %s, once, until %s.\nStart the machine with this on its kernel command line:\n\n  %s\n",
					resp.GetId(), node, token.role, formatTime(resp.GetExpires()), resp.GetCommandLine())
				if nodecfg.Role(token.role).Worker() { // a systemd host always runs an agent, so it can join only in a role that includes worker
					fmt.Fprintf(w, "\nOr run this as root on a systemd host that has runink installed:\n\n  %s\n", joinCommand(resp.GetCommandLine()))
				}
			})
		}),
	}
	c.Flags().StringVar(&node, "node", "", "node name")
	token.add(c)
	return withOutputFlag(c)
}

// joinCommand converts a kernel command line into the equivalent `runink join` command. The token is passed in an
// environment variable, where other users cannot see it.
func joinCommand(line string) string {
	var token, flags string
	for _, word := range strings.Fields(line) {
		key, value, _ := strings.Cut(strings.TrimPrefix(word, "runink."), "=")
		if key == "token" {
			token = value
		} else {
			flags += " --" + key + " " + value
		}
	}
	if token == "" {
		return "runink join" + flags
	}
	return "RUNINK_TOKEN=" + token + " runink join" + flags
}

// checkDuration rejects a duration that the API would reject, with an error that names the flag.
func checkDuration(flag string, d, limit time.Duration) error {
	if d < time.Second || d > limit {
		return errs.E(errs.Invalid, "", "%s is not between 1s and %s", d, limit).WithField(flag).WithHint("omit the flag to use the default")
	}
	return nil
}

func newTokenListCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "list", Short: "List the last day's tokens without their secret values", Args: cobra.NoArgs, Example: "  runink token list",
		RunE: replyPrinter(v1.NewNodeServiceClient, v1.NodeServiceClient.ListTokens, &v1.ListTokensRequest{},
			func(w io.Writer, resp *v1.ListTokensResponse) {
				row(w, "ID", "NODE", "ROLE", "STATE", "EXPIRES")
				for _, t := range resp.GetTokens() {
					row(w, t.GetId(), t.GetNode(), t.GetRole(), t.GetState(), formatTime(t.GetExpires()))
				}
			}),
	})
}

func newTokenRevokeCmd() *cobra.Command {
	return &cobra.Command{
		Use: "revoke ID", Short: "Revoke a join token", Args: exactArgs(1, "ID"), Example: "  runink token revoke k3vq7a2m",
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewNodeServiceClient(c).RevokeToken, &v1.RevokeTokenRequest{Id: c.args[0]})
		}),
	}
}
