// Package admin implements the verbs of scontrol and sacctmgr that change nodes, partitions, reservations, accounts,
// users and QOS.
//
// They call the cluster's API with the caller's own credentials, and never through the host's agent. Root on a submit
// host therefore gains no authority from them. Only the runink binary links this package.
package admin

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slurm/cmdline"
)

// Command is one invocation of scontrol or sacctmgr.
type Command struct {
	*cmdline.Process
	// Dial connects with the caller's credentials.
	Dial func() (grpc.ClientConnInterface, error)
	// HostCluster is the name of the cluster to which this host belongs. The credentials must be for that cluster.
	HostCluster string
	Immediate   bool // sacctmgr asks for no confirmation
	Quiet       bool

	api grpc.ClientConnInterface
}

// Run runs the verb in args, and returns the exit code.
func (c *Command) Run(ctx context.Context, args []string) int {
	err := c.connect(ctx)
	if err == nil && c.Name == "sacctmgr" {
		err = c.sacctmgr(ctx, args)
	} else if err == nil {
		err = c.scontrol(ctx, args)
	}
	err = errors.Join(err, c.Stdout.Flush())
	if code, ok := errors.AsType[cmdline.ExitCode](err); ok || err == nil {
		return int(code)
	}
	c.Report(err)
	return 1
}

func (c *Command) connect(ctx context.Context) (err error) {
	denied := func(cause any) error {
		return errs.E(errs.Denied, "", "Access/permission denied: this command needs an operator's credentials, but %v", cause).
			WithHint("run `runink login` as an operator, or set RUNINK_CONFIG to an operator's configuration file; root alone is not an operator")
	}
	if c.api, err = c.Dial(); err != nil {
		return denied(err)
	}
	caller, err := v1.NewIdentityServiceClient(c.api).WhoAmI(ctx, &v1.WhoAmIRequest{})
	if errors.Is(err, errs.Unauthenticated) {
		return denied(err)
	} else if err != nil {
		return err
	}
	if caller.Role != "operator" {
		return denied(caller.Principal + " is not an operator")
	}
	status, err := v1.NewClusterServiceClient(c.api).Status(ctx, &v1.ClusterStatusRequest{})
	if err == nil && status.Name != c.HostCluster {
		return cmdline.Invalid("your credentials are for cluster %s, but this host belongs to cluster %s", status.Name, c.HostCluster).
			WithHint("select a context of `runink context list` with RUNINK_CONTEXT")
	}
	return err
}

func (c *Command) printf(format string, args ...any) {
	if !c.Quiet {
		fmt.Fprintf(c.Stdout, format, args...)
	}
}

// abbreviates reports whether word is the start of a name. As in Slurm, case is ignored.
func abbreviates(word string, names ...string) bool {
	return word != "" && slices.ContainsFunc(names, func(name string) bool {
		return strings.HasPrefix(strings.ToLower(name), strings.ToLower(word))
	})
}

// assignment is an argument of the form KEY=VALUE, KEY+=VALUE or KEY-=VALUE.
type assignment struct {
	key, value string
	operator   string // "", "+" or "-"
}

func (a assignment) String() string { return a.key + a.operator + "=" + a.value }

func parseAssignment(arg string) (a assignment, ok bool) {
	key, value, ok := strings.Cut(arg, "=")
	name := strings.TrimRight(key, "+-")
	return assignment{key: name, operator: key[len(name):], value: strings.Trim(value, `"'`)}, ok
}

// setters maps Slurm's keys to the functions that set them. Synonyms are separated by spaces. The setter of a list has
// a key that ends in +, and also accepts += and -=.
type setters map[string]func(assignment) error

// apply calls the setter of each argument.
func (s setters) apply(args []string) error {
	for _, arg := range args {
		a, ok := parseAssignment(arg)
		if !ok {
			return cmdline.Invalid("Invalid input: %.80s", arg).WithHint("use KEY=VALUE")
		}
		key, err := s.find(a.key)
		if err != nil {
			return err
		}
		if a.operator != "" && (len(a.operator) > 1 || !strings.HasSuffix(key, "+")) {
			return cmdline.Invalid("Invalid input: %.80s", arg).WithHint("use %s=VALUE", a.key)
		}
		if err := s[key](a); err != nil {
			return cmdline.Invalid("Invalid input: %.80s: %w", a, err).WithHint("%s", errs.HintOf(err))
		}
	}
	return nil
}

// find returns the key that has the given name, or else the only one that the name abbreviates.
func (s setters) find(name string) (string, error) {
	var known, matches []string
	for _, key := range slices.Sorted(maps.Keys(s)) {
		synonyms := strings.Fields(strings.TrimSuffix(key, "+"))
		if slices.ContainsFunc(synonyms, func(synonym string) bool { return strings.EqualFold(synonym, name) }) {
			return key, nil
		}
		if abbreviates(name, synonyms...) {
			matches = append(matches, key)
		}
		known = append(known, synonyms[0])
	}
	if len(matches) != 1 {
		return "", errs.E(errs.Unimplemented, "", "Update of this parameter is not supported: %.80s", name).WithHint("use one of: %s", strings.Join(known, ", "))
	}
	return matches[0], nil
}
