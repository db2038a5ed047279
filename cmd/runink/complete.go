package main

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/cmd/runink/admin/doctor"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/slicesx"
)

// This file implements shell completion of arguments and flags. The placeholder in a command's usage line determines
// the candidates: files by extension, contexts from the configuration, and runs, nodes, herds, tokens and keys from
// the cluster. If the cluster does not respond quickly, there are no candidates, so that pressing Tab never hangs.

// completionTimeout is how long a completion waits for the cluster.
const completionTimeout = 2 * time.Second

// lister fetches the names of one kind of object from the cluster. Each name may be followed by a tab and a short
// description.
type lister func(ctx context.Context, api *apiclient.Client) ([]string, error)

// addCompletions registers completions for c and all of its subcommands. It derives them from the usage lines, so a
// new command that follows the conventions gets completions automatically.
func addCompletions(c *cobra.Command) {
	for _, sub := range c.Commands() {
		addCompletions(sub)
	}
	if first, _ := placeholder(c, 0); c.ValidArgsFunction == nil && (!c.HasSubCommands() || first != "") {
		c.ValidArgsFunction = completeArgs
	}
	for _, f := range []struct {
		name string
		of   cobra.CompletionFunc
	}{
		{"herd", fromCluster(listHerds)},
		{"node", fromCluster(listNodes)},
		{"context", completeContexts},
		{"output", completeOutput},
		{"state", fixedCompletions("pending", "running", "committing", "succeeded", "failed", "cancelled")},
		{"role", nil},
		{"kind", fixedCompletions(eventKinds()...)},
		{"for", fixedCompletions(doctor.Groups()...)},
	} {
		if c.LocalFlags().Lookup(f.name) == nil && c.PersistentFlags().Lookup(f.name) == nil {
			continue
		}
		if f.name == "kind" && c.Flags().Lookup("record") != nil {
			f.of = fixedCompletions("dataset", "column", "record", "run")
		}
		if f.name == "role" {
			f.of = fixedCompletions("control", "worker", "control+worker")
			if c.Parent() != nil && c.Parent().Name() == "apikey" {
				f.of = fixedCompletions("viewer", "runner", "admin", "netboot")
			}
			if c.Name() == "admit" {
				f.of = fixedCompletions("worker")
			}
		}
		// Registration fails only if the flag does not exist or already has a completion, and neither is possible
		// here.
		_ = c.RegisterFlagCompletionFunc(f.name, f.of)
	}
}

// completeArgs completes a command's next argument, based on its placeholder in the usage line.
func completeArgs(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	switch name, repeats := placeholder(c, len(args)); {
	case strings.Contains(name, "FILE.dsl"):
		if strings.Contains(name, "FILE.bundle") {
			return []string{"dsl", "bundle"}, cobra.ShellCompDirectiveFilterFileExt
		}
		return []string{"dsl"}, cobra.ShellCompDirectiveFilterFileExt
	case name == "FILE", name == "TRACE":
		return nil, cobra.ShellCompDirectiveDefault
	case name == "RUN", name == "RUN|JOB", name == "RUN|HERD/URI":
		return fromCluster(listRuns)(c, args, prefix)
	case name == "RUN/SINK":
		return completeSinks(c, args, prefix)
	case name == "SCHEDULE":
		return fromCluster(listSchedules)(c, args, prefix)
	case name == "SLICE":
		return fromCluster(slicesOf(args[0]))(c, args, prefix)
	case name == "NODE", name == "NODES", name == "NAME" && parentName(c) == "node" && !repeats:
		return fromCluster(listNodes)(c, args, prefix)
	case name == "HERD", name == "NAME" && parentName(c) == "herd":
		return fromCluster(listHerds)(c, args, prefix)
	case name == "NAME" && parentName(c) == "context" && c.Name() != "add":
		return completeContexts(c, args, prefix)
	case name == "ID" && parentName(c) == "token":
		return fromCluster(listTokens)(c, args, prefix)
	case name == "MAC-or-UUID":
		return fromCluster(listMachines(c.Name() == "admit"))(c, args, prefix)
	case name == "ID" && parentName(c) == "apikey":
		return fromCluster(listKeys)(c, args, prefix)
	case name == "PATH" && c.Name() == "delete":
		herd, err := c.Flags().GetString("herd")
		if err != nil || herd == "" {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return fromCluster(secretsOf(herd))(c, args, prefix)
	}
	return nil, cobra.ShellCompDirectiveNoFileComp
}

func parentName(c *cobra.Command) string {
	if c.HasParent() {
		return c.Parent().Name()
	}
	return ""
}

// placeholder returns the name of the n-th argument in the usage line. For "drain NAME --reason TEXT", the first is
// NAME. The last placeholder repeats if it ends with an ellipsis.
func placeholder(c *cobra.Command, n int) (name string, repeats bool) {
	words := strings.Fields(c.Use)[1:]
	var names []string
	for i := 0; i < len(words); i++ {
		if strings.HasPrefix(words[i], "--") {
			i++ // skip the flag's value
			continue
		}
		names = append(names, strings.Trim(words[i], "[]"))
	}
	if len(names) == 0 {
		return "", false
	}
	if n >= len(names) {
		last := names[len(names)-1]
		if !strings.HasSuffix(last, "…") {
			return "", false
		}
		n = len(names) - 1
	}
	name, repeats = strings.CutSuffix(names[n], "…")
	return name, repeats
}

func fixedCompletions(words ...string) cobra.CompletionFunc {
	return cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp)
}

// completeOutput completes the formats that the command's -o flag accepts.
func completeOutput(c *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
	if f, ok := c.Flags().Lookup("output").Value.(*outputFormat); ok {
		return f.allowed, cobra.ShellCompDirectiveNoFileComp
	}
	return []string{"table", "json"}, cobra.ShellCompDirectiveNoFileComp
}

func completeContexts(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	cfg, err := clientconfig.Load()
	if err != nil {
		cobra.CompDebugln(err.Error(), false)
		return nil, cobra.ShellCompDirectiveError
	}
	return slices.Sorted(maps.Keys(cfg.Contexts)), cobra.ShellCompDirectiveNoFileComp
}

// fromCluster returns a completion function that queries the cluster with list. Errors go to the shell's completion
// debug file.
func fromCluster(list lister) cobra.CompletionFunc {
	return func(c *cobra.Command, _ []string, prefix string) ([]string, cobra.ShellCompDirective) {
		parentCtx := c.Context()
		if parentCtx == nil {
			parentCtx = context.Background()
		}
		ctx, cancel := context.WithTimeout(parentCtx, completionTimeout)
		defer cancel()
		api, err := dialAPI(c)
		if err != nil {
			cobra.CompDebugln(err.Error(), false)
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		defer api.Close()
		all, err := list(ctx, api)
		if err != nil {
			cobra.CompDebugln(err.Error(), false)
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		var out []string
		for _, x := range all {
			if strings.HasPrefix(x, prefix) {
				out = append(out, x)
			}
		}
		return out, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
	}
}

func listRuns(ctx context.Context, api *apiclient.Client) ([]string, error) {
	resp, err := v1.NewRunServiceClient(api).List(ctx, &v1.ListRunsRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
	return slicesx.Map(resp.GetRuns(), func(r *v1.Run) string { return r.GetId() + "\t" + r.GetName() + ", " + r.GetState() }), err
}

func listSchedules(ctx context.Context, api *apiclient.Client) ([]string, error) {
	resp, err := v1.NewScheduleServiceClient(api).List(ctx, &v1.ListSchedulesRequest{})
	return slicesx.Map(resp.GetSchedules(), func(s *v1.Schedule) string { return s.GetName() + "\t" + s.GetHerd() + ", " + s.GetState() }), err
}

func slicesOf(run string) lister {
	return func(ctx context.Context, api *apiclient.Client) ([]string, error) {
		r, err := v1.NewRunServiceClient(api).Get(ctx, &v1.GetRunRequest{Id: run, Consistency: v1.Consistency_CONSISTENCY_STALE})
		var out []string
		for _, reg := range r.GetRegions() {
			for _, s := range reg.GetSlices() {
				out = append(out, s.GetName())
			}
		}
		return out, err
	}
}

// completeSinks completes RUN/SINK: first the run ID, then the run's outputs.
func completeSinks(c *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
	run, _, hasRun := strings.Cut(prefix, "/")
	if !hasRun {
		out, d := fromCluster(func(ctx context.Context, api *apiclient.Client) ([]string, error) {
			all, err := listRuns(ctx, api)
			for i, r := range all {
				all[i] = strings.Replace(r, "\t", "/\t", 1)
			}
			return all, err
		})(c, args, prefix)
		return out, d | cobra.ShellCompDirectiveNoSpace
	}
	return fromCluster(func(ctx context.Context, api *apiclient.Client) ([]string, error) {
		r, err := v1.NewRunServiceClient(api).Get(ctx, &v1.GetRunRequest{Id: run, Consistency: v1.Consistency_CONSISTENCY_STALE})
		return slicesx.Map(r.GetOutputs(), func(o *v1.RunOutput) string { return run + "/" + o.GetBlock() + "\t" + o.GetUri() }), err
	})(c, args, prefix)
}

func listNodes(ctx context.Context, api *apiclient.Client) ([]string, error) {
	resp, err := v1.NewNodeServiceClient(api).List(ctx, &v1.ListNodesRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
	return slicesx.Map(resp.GetNodes(), func(n *v1.Node) string { return n.GetName() + "\t" + n.GetRole() + ", " + nodeState(n) }), err
}

func listHerds(ctx context.Context, api *apiclient.Client) ([]string, error) {
	resp, err := v1.NewHerdServiceClient(api).List(ctx, &v1.ListHerdsRequest{})
	return slicesx.Map(resp.GetHerds(), (*v1.Herd).GetName), err
}

func listTokens(ctx context.Context, api *apiclient.Client) ([]string, error) {
	resp, err := v1.NewNodeServiceClient(api).ListTokens(ctx, &v1.ListTokensRequest{})
	var out []string
	for _, t := range resp.GetTokens() {
		if t.GetState() == "unused" {
			out = append(out, t.GetId()+"\tfor "+t.GetNode())
		}
	}
	return out, err
}

func listKeys(ctx context.Context, api *apiclient.Client) ([]string, error) {
	resp, err := v1.NewIdentityServiceClient(api).ListKeys(ctx, &v1.ListKeysRequest{})
	var out []string
	for _, k := range resp.GetKeys() {
		if !k.GetRevoked() {
			description := k.GetRole() + " in " + k.GetHerd()
			if k.GetHerd() == "" {
				description = k.GetRole() + " " + k.GetName()
			}
			out = append(out, k.GetId()+"\t"+description)
		}
	}
	return out, err
}

// listMachines returns a lister for all machines, or for pending machines only.
func listMachines(pendingOnly bool) lister {
	return func(ctx context.Context, api *apiclient.Client) ([]string, error) {
		resp, err := v1.NewMachineServiceClient(api).List(ctx, &v1.ListMachinesRequest{})
		var out []string
		for _, m := range resp.GetMachines() {
			if m.GetState() == "pending" {
				out = append(out, m.GetId()+"\tpending "+m.GetUuid())
			} else if !pendingOnly {
				out = append(out, m.GetId()+"\tnode "+m.GetNode())
			}
		}
		return out, err
	}
}

func secretsOf(herd string) lister {
	return func(ctx context.Context, api *apiclient.Client) ([]string, error) {
		resp, err := v1.NewSecretServiceClient(api).List(ctx, &v1.ListSecretsRequest{Herd: herd})
		return slicesx.Map(resp.GetSecrets(), (*v1.Secret).GetPath), err
	}
}
