package main

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/configedit"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/overview"
	"github.com/runink/runink/internal/units"
)

func newHerdCmd() *cobra.Command {
	return clientGroup(&cobra.Command{
		Use: "herd", Short: "Manage herds (tenants) and their quotas",
		Example: "  runink herd put analytics --cpu 4 --memory 8Gi",
	}, newHerdPutCmd(), newHerdSetCmd(), newHerdGetCmd(), newHerdListCmd(), newHerdDeleteCmd(), newHerdEgressCmd(), newHerdMaskCmd())
}

// quotaFlags holds the flags of herd put and herd set.
type quotaFlags struct {
	cpus                 float64
	memory, disk, stored string
	named                map[string]int64
}

func (q *quotaFlags) add(f *pflag.FlagSet) {
	f.Float64Var(&q.cpus, "cpu", 0, "CPU quota for all of the herd's slices (0 for no limit)")
	f.StringVar(&q.memory, "memory", "", "memory quota, such as 512Mi or 8Gi")
	f.StringVar(&q.disk, "disk", "", "disk quota, such as 10Gi")
	f.StringVar(&q.stored, "stored", "", "storage quota on the control nodes for bundles, inputs, outputs, logs and annotations, such as 100Gi")
	f.StringToInt64Var(&q.named, "resource", nil, "maximum `COUNTS` of named resources, such as gpu=8,gpu/h100=2")
	setsField(f, "cpu", "quota.milli_cpu")
	setsField(f, "stored", "stored_quota")
	setsField(f, "resource", "quota.named")
}

func (q *quotaFlags) herd(name string) (h *v1.Herd, err error) {
	h = &v1.Herd{Name: name, Quota: &v1.Resources{MilliCpu: int64(q.cpus * 1000), Named: q.named}}
	if h.Quota.Memory, err = parseSize("--memory", q.memory); err != nil {
		return nil, err
	}
	if h.Quota.Disk, err = parseSize("--disk", q.disk); err != nil {
		return nil, err
	}
	if h.StoredQuota, err = parseSize("--stored", q.stored); err != nil {
		return nil, err
	}
	return h, nil
}

// addHerdFilter adds --herd to a command that lists the objects of all herds by default.
func addHerdFilter(c *cobra.Command, herd *string) {
	c.Flags().StringVar(herd, "herd", "", "filter by herd")
}

func newHerdPutCmd() *cobra.Command {
	var quota quotaFlags
	c := &cobra.Command{
		Use: "put NAME", Short: "Create a herd or change its quota", Args: exactArgs(1, "NAME"),
		Long:    "Create a herd or replace its quota. Resources that you do not specify are unlimited. To keep them, use set.",
		Example: "  runink herd put analytics --cpu 4 --memory 8Gi",
		RunE: withAPI(func(c *clusterCmd) error {
			h, err := quota.herd(c.args[0])
			if err != nil {
				return err
			}
			out, err := v1.NewHerdServiceClient(c).Put(c.Context(), &v1.PutHerdRequest{Herd: h})
			if err != nil {
				return err
			}
			return emitHerds(c, out, out)
		}),
	}
	quota.add(c.Flags())
	return withOutputFlag(c)
}

func newHerdSetCmd() *cobra.Command {
	var quota quotaFlags
	c := &cobra.Command{
		Use: "set NAME", Short: "Change some quotas of a herd", Args: exactArgs(1, "NAME"),
		Long:    "Change the quotas whose flags are given, and keep the others. A quota of 0 means no limit.",
		Example: "  runink herd set analytics --cpu 8",
		RunE: withAPI(func(c *clusterCmd) error {
			flags, err := givenSettings(c)
			if err != nil {
				return err
			}
			given, err := quota.herd(c.args[0])
			if err != nil {
				return err
			}
			_, err = configedit.Edit(c.Context(), c.Client, []string{"herds"}, func(config *v1.Configuration) error {
				i := slices.IndexFunc(config.Herds, func(h *v1.Herd) bool { return h.Name == given.Name })
				if i < 0 {
					return missingRecord("herd", given.Name)
				}
				return copyFlagFields(config.Herds[i], given, flags)
			})
			if err != nil {
				return err
			}
			return showHerd(c)
		}),
	}
	quota.add(c.Flags())
	return withOutputFlag(c)
}

// parseSize parses the value of a size flag. An empty value means 0.
func parseSize(flag, s string) (int64, error) {
	if s == "" {
		return 0, nil
	}
	n, err := units.ParseWholeSize(s)
	if errors.Is(err, units.ErrTooManyDigits) {
		return 0, errs.E(errs.Invalid, "parse size", "%q is too large", s).WithField(flag)
	}
	if err != nil {
		return 0, errs.E(errs.Invalid, "parse size", "%q is not a size", s).WithField(flag).WithHint("use a number followed by Ki, Mi, Gi or Ti, such as 512Mi")
	}
	return n, nil
}

func emitHerds(c command, m proto.Message, herds ...*v1.Herd) error {
	return emit(c, m, func(w io.Writer) {
		row(w, "NAME", "CPU", "MEMORY", "DISK", "OTHER", "STORED")
		for _, h := range herds {
			q, u := h.GetQuota(), h.GetUsed()
			row(w, h.GetName(), formatUsage(units.CPU(u.GetMilliCpu()), units.CPU(q.GetMilliCpu())),
				formatUsage(units.Size(u.GetMemory()), units.Size(q.GetMemory())), formatUsage(units.Size(u.GetDisk()), units.Size(q.GetDisk())), overview.FormatNamedUsage(u, q),
				formatUsage(units.Size(h.GetStored()), units.Size(h.GetStoredQuota())))
		}
		for _, h := range herds {
			if h.GetMasks() {
				fmt.Fprintf(w, "the sinks of herd %s mask personal data\n", h.GetName())
			}
		}
	})
}

func formatUsage(used, quota string) string {
	if quota == "0" {
		return used + " of unlimited"
	}
	return used + " of " + quota
}

func newHerdGetCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "get NAME", Short: "Show a herd", Args: exactArgs(1, "NAME"), Example: "  runink herd get analytics",
		RunE: withAPI(showHerd),
	})
}

func showHerd(c *clusterCmd) error {
	h, err := v1.NewHerdServiceClient(c).Get(c.Context(), &v1.GetHerdRequest{Name: c.args[0]})
	if err != nil {
		return err
	}
	return emitHerds(c, h, h)
}

func newHerdListCmd() *cobra.Command {
	return withOutputFlag(&cobra.Command{
		Use: "list", Short: "List herds", Args: cobra.NoArgs, Example: "  runink herd list",
		RunE: withAPI(func(c *clusterCmd) error {
			resp, err := v1.NewHerdServiceClient(c).List(c.Context(), &v1.ListHerdsRequest{})
			if err != nil {
				return err
			}
			return emitHerds(c, resp, resp.GetHerds()...)
		}),
	})
}

func newHerdDeleteCmd() *cobra.Command {
	var runs bool
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete an empty herd", Args: exactArgs(1, "NAME"), Example: "  runink herd delete analytics --runs",
		Long: `Delete a herd along with its catalog, glossary, lineage, annotations, keys and source positions. A new
herd with the same name inherits nothing. If the herd is still in use, for example by an API key, a secret
or a run, the command fails and lists all the reasons.`,
		RunE: withAPI(func(c *clusterCmd) error {
			return invoke(c, v1.NewHerdServiceClient(c).Delete, &v1.DeleteHerdRequest{Name: c.args[0], Runs: runs})
		}),
	}
	c.Flags().BoolVar(&runs, "runs", false, "also delete the herd's finished runs and their outputs")
	return c
}
