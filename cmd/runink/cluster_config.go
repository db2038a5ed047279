package main

import (
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/configfile"
	"github.com/runink/runink/cmd/runink/clibase"
	"github.com/runink/runink/controlplane/services/configuration"
	"github.com/runink/runink/internal/errs"
)

func newClusterExportCmd() *cobra.Command {
	var only, without []string
	c := &cobra.Command{
		Use: "export", Short: "Print the cluster's configuration as YAML", Args: cobra.NoArgs,
		Long:    "Print herds, roles, users, partitions, node labels and the other settings. Secrets appear only by name.",
		Example: "  runink cluster export > cluster.yaml\n  runink cluster export --without site.users,site.groups",
		RunE: withAPI(func(c *clusterCmd) error {
			sections, err := selectSections(only, without)
			if err != nil {
				return err
			}
			config, err := v1.NewConfigurationServiceClient(c).Export(c.Context(), &v1.ExportConfigurationRequest{Sections: sections})
			if err != nil {
				return err
			}
			data, err := configfile.Marshal(config, sections...)
			if err != nil {
				return err
			}
			_, err = c.OutOrStdout().Write(data)
			return err
		}),
	}
	c.Flags().StringSliceVar(&only, "only", nil, "export only these `SECTIONS`, such as herds,site.partitions")
	c.Flags().StringSliceVar(&without, "without", nil, "omit these `SECTIONS`")
	return c
}

func selectSections(only, without []string) ([]string, error) {
	selected, err := configuration.SectionsNamed(only)
	if err != nil {
		return nil, err
	}
	if len(only) == 0 {
		selected = configuration.Sections()
	}
	omitted, err := configuration.SectionsNamed(without)
	if err != nil {
		return nil, err
	}
	names := slices.DeleteFunc(configuration.Names(selected), func(name string) bool { return slices.Contains(configuration.Names(omitted), name) })
	if len(names) == 0 {
		return nil, errs.E(errs.Invalid, "select sections", "no section remains").WithField("--without")
	}
	return names, nil
}

func newClusterSchemaCmd() *cobra.Command {
	return &cobra.Command{
		Use: "schema", Short: "Print the JSON Schema of configuration files", Args: cobra.NoArgs, Example: "  runink cluster schema > cluster.schema.json",
		RunE: func(c *cobra.Command, _ []string) error {
			data, err := configfile.Schema()
			if err != nil {
				return err
			}
			_, err = c.OutOrStdout().Write(data)
			return err
		},
	}
}

// applyFlags holds the flags of diff and apply.
type applyFlags struct {
	prune, dryRun              bool
	expect, source, secretsDir string
}

func (f *applyFlags) add(c *cobra.Command) {
	c.Flags().BoolVar(&f.prune, "prune", false, "delete the records that are missing from the file's sections")
	c.Flags().StringVar(&f.secretsDir, "missing-secrets", "", "`DIR` with a file for each named secret that the cluster does not have")
	c.Flags().StringVar(&f.source, "source", "", "`NAME` by which the cluster recognizes the file in later applies (default: its absolute path)")
	addOutputFlag(c)
}

func newClusterDiffCmd() *cobra.Command {
	flags := applyFlags{dryRun: true}
	c := &cobra.Command{
		Use: "diff FILE", Short: "Validate a configuration file, and show what applying it would change", Args: exactArgs(1, "FILE"),
		Long:    "Validate a configuration file, and show what applying it would change. The exit code is 0 if the cluster agrees\nwith the file, and 8 if there are changes.",
		Example: "  runink cluster diff cluster.yaml --prune",
		RunE: withAPI(func(c *clusterCmd) error {
			resp, err := flags.run(c, c.args[0])
			if err == nil && len(resp.Changes) > 0 {
				return clibase.ProgramExit(clibase.ExitDifferent)
			}
			return err
		}),
	}
	flags.add(c)
	return c
}

func newClusterApplyCmd() *cobra.Command {
	var flags applyFlags
	c := &cobra.Command{
		Use: "apply FILE", Short: "Make the cluster agree with a configuration file", Args: exactArgs(1, "FILE"),
		Long: `Make the cluster agree with a configuration file. Nothing changes if any part of the file is rejected, or if
it would overwrite a change that was made since the file was exported or last applied.`,
		Example: "  runink cluster apply cluster.yaml\n  runink cluster apply cluster.yaml --prune --expect 4f1c09be77a2d310",
		RunE: withAPI(func(c *clusterCmd) error {
			if c.Flags().Changed("expect") && flags.expect == "" {
				return badUsage(c, "--expect needs the ID that `runink cluster diff` printed")
			}
			_, err := flags.run(c, c.args[0])
			return err
		}),
	}
	flags.add(c)
	c.Flags().StringVar(&flags.expect, "expect", "", "make exactly the changes of the diff with this `ID`, even if they overwrite other changes")
	return c
}

// run sends a file to the cluster, and prints the changes.
func (f *applyFlags) run(c *clusterCmd, name string) (*v1.ApplyConfigurationResponse, error) {
	file, err := readConfigFile(c, name)
	if err != nil {
		return nil, err
	}
	req := &v1.ApplyConfigurationRequest{Configuration: file.Configuration, DryRun: f.dryRun, Expect: f.expect, Source: f.source}
	if f.prune {
		req.Prune = file.Sections
	}
	if req.Source == "" {
		if req.Source, err = filepath.Abs(name); err != nil {
			return nil, errs.Wrap("locate "+name, err)
		}
	}
	if req.MissingSecrets, err = readSecretFiles(f.secretsDir); err != nil {
		return nil, err
	}
	resp, err := v1.NewConfigurationServiceClient(c).Apply(c.Context(), req)
	if err != nil {
		return nil, file.Locate(err)
	}
	text, err := configfile.FormatChanges(resp.Changes)
	if err != nil {
		return nil, err
	}
	if f.dryRun && !f.prune {
		if err := noteUnlisted(c, file); err != nil {
			return nil, err
		}
	}
	return resp, emit(c, resp, func(w io.Writer) { fmt.Fprint(w, text, f.summary(resp)) })
}

// noteUnlisted names the records that only the cluster has, so that nobody takes "no changes" for agreement.
func noteUnlisted(c *clusterCmd, file *configfile.File) error {
	sections, err := configuration.SectionsNamed(file.Sections)
	if err != nil || len(sections) == 0 {
		return err
	}
	current, err := v1.NewConfigurationServiceClient(c).Export(c.Context(), &v1.ExportConfigurationRequest{Sections: file.Sections})
	if err != nil {
		return err
	}
	for _, s := range sections {
		if names := s.Missing(current, file.Configuration); len(names) > 0 {
			eprintf(c, "notice: --prune would delete %d of %s: %.200s\n", len(names), s.Name, strings.Join(names, ", "))
		}
	}
	return nil
}

func (f *applyFlags) summary(resp *v1.ApplyConfigurationResponse) string {
	changes := fmt.Sprintf("%d changes", len(resp.Changes))
	if len(resp.Changes) == 1 {
		changes = "1 change"
	}
	switch {
	case resp.Replayed:
		return "applied by an earlier attempt of this request\n"
	case len(resp.Changes) == 0:
		return "no changes\n"
	case !f.dryRun:
		return "applied " + changes + "\n"
	case len(resp.Conflicts) > 0:
		return fmt.Sprintf("%s, diff ID %s\nThe cluster has changes in %s that did not come from this file. To overwrite them, apply with --expect %[2]s\n",
			changes, resp.DiffId, strings.Join(resp.Conflicts, ", "))
	}
	return fmt.Sprintf("%s, diff ID %s\n", changes, resp.DiffId)
}

// readConfigFile reads a file, or standard input if name is -.
func readConfigFile(c command, name string) (*configfile.File, error) {
	var data []byte
	var err error
	if name == "-" {
		data, err = io.ReadAll(c.InOrStdin())
	} else {
		data, err = os.ReadFile(name)
	}
	if err != nil {
		return nil, errs.E(errs.Invalid, "read configuration", "%w", err).WithHint("create the file with `runink cluster export`")
	}
	return configfile.Parse(name, data)
}

// readSecretFiles returns the contents of the files below dir, by relative path. It skips hidden files, such as .git.
func readSecretFiles(dir string) (map[string][]byte, error) {
	values := map[string][]byte{}
	if dir == "" {
		return values, nil
	}
	files := os.DirFS(dir)
	err := fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		isHidden := strings.HasPrefix(entry.Name(), ".")
		if isHidden && entry.IsDir() {
			return fs.SkipDir
		}
		if !isHidden && !entry.IsDir() {
			values[name], err = fs.ReadFile(files, name)
		}
		return err
	})
	if err != nil {
		return nil, errs.E(errs.Invalid, "read "+dir, "%w", err).WithField("--missing-secrets")
	}
	return values, nil
}
