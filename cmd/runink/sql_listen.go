package main

import (
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/sqlcmd/worker"
	"github.com/runink/runink/cmd/runink/sqlendpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/units"
)

// listenFlags holds the flags of `runink sql --listen`.
type listenFlags struct {
	sqlendpoint.Config
	memory, disk, cacheSize string
	set                     *pflag.FlagSet
}

func addListenFlags(c *cobra.Command) {
	f := &listenFlags{set: pflag.NewFlagSet("", pflag.ContinueOnError)}
	f.set.StringVar(&f.Address, "listen", "", "serve the cluster's tables to PostgreSQL clients on this `ADDRESS`; without --cert, it must be a loopback address")
	f.set.StringVar(&f.CertFile, "cert", "", "with --listen, the PEM `FILE` with the TLS certificate chain")
	f.set.StringVar(&f.KeyFile, "key", "", "with --listen, the PEM `FILE` with the certificate's private key")
	f.set.IntVar(&f.MaxConnections, "max-connections", 100, "with --listen, the maximum number of sessions")
	f.set.IntVar(&f.MaxQueries, "max-queries", 8, "with --listen, how many queries run at once; others wait")
	f.set.IntVar(&f.MaxCursors, "max-cursors", 16, "with --listen, how many unfinished cursors of a herd can be idle; a session gets half")
	f.set.StringVar(&f.memory, "query-memory", "1Gi", "with --listen, the memory limit of each query")
	f.set.StringVar(&f.disk, "query-disk", "4Gi", "with --listen, the limit on the temporary files of each query")
	f.set.DurationVar(&f.QueryTimeout, "query-timeout", 5*time.Minute, "with --listen, the time limit of each query")
	f.set.DurationVar(&f.IdleTimeout, "idle-timeout", time.Hour, "with --listen, how long an idle session stays open")
	f.set.StringVar(&f.CacheDir, "cache-dir", "", "with --listen, the directory for copies of tables (default: in the user's cache directory)")
	f.set.StringVar(&f.cacheSize, "cache-size", "10Gi", "with --listen, the size of those copies; a query that reads more becomes a run")
	c.Flags().AddFlagSet(f.set)
	c.Long += `

With --listen, serve the cluster's tables to BI tools and drivers through PostgreSQL's protocol, read-only, until
interrupted. The database is a herd, and the password is an API key or a session token.`
	c.Example += "\n  runink sql --listen :5432 --cert chain.pem --key key.pem"
	runQuery := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := f.checkCombination(c, args); err != nil {
			return err
		}
		if !c.Flags().Changed("listen") {
			return runQuery(c, args)
		}
		return serveSQL(c, f)
	}
}

func (f *listenFlags) checkCombination(c *cobra.Command, args []string) (err error) {
	listens := c.Flags().Changed("listen")
	if listens && len(args) > 0 {
		return badUsage(c, "--listen cannot be combined with a query")
	}
	c.Flags().Visit(func(flag *pflag.Flag) {
		switch isOwn := f.set.Lookup(flag.Name) != nil; {
		case isOwn && !listens:
			err = badUsage(c, "--%s requires --listen", flag.Name)
		case !isOwn && listens && !slices.Contains([]string{"context", "address"}, flag.Name):
			err = badUsage(c, "--listen cannot be combined with --%s", flag.Name)
		}
	})
	return err
}

func (f *listenFlags) complete(c *cobra.Command) (err error) {
	const minMemory = 256 << 20
	if (f.CertFile == "") != (f.KeyFile == "") {
		return badUsage(c, "--cert and --key must be used together")
	}
	if f.MaxConnections < 1 || f.MaxQueries < 1 || f.MaxCursors < 1 || f.QueryTimeout <= 0 || f.IdleTimeout <= 0 {
		return badUsage(c, "--max-connections, --max-queries, --max-cursors, --query-timeout and --idle-timeout must be positive")
	}
	if f.QueryMemory, err = units.ParseSize(f.memory); err != nil || f.QueryMemory < minMemory {
		return badUsage(c, "--query-memory: expected a size of at least %s, got %q", units.Size(minMemory), f.memory)
	}
	if f.QueryDisk, err = units.ParseSize(f.disk); err != nil || f.QueryDisk <= 0 {
		return badUsage(c, "--query-disk: expected a size such as 4Gi, got %q", f.disk)
	}
	if f.CacheSize, err = units.ParseSize(f.cacheSize); err != nil || f.CacheSize <= 0 {
		return badUsage(c, "--cache-size: expected a size such as 10Gi, got %q", f.cacheSize)
	}
	if f.CacheDir == "" {
		dir, err := os.UserCacheDir()
		if err != nil {
			return errs.E(errs.Invalid, "find the cache directory", "%w", err).WithHint("pass --cache-dir")
		}
		f.CacheDir = filepath.Join(dir, "runink", "sql-endpoint")
	}
	// Package sqlexec hands the worker over to runink-sql, if that is installed.
	f.WorkerPath, err = os.Executable()
	f.WorkerArgs = []string{"runink", "sql", "--" + worker.Flag}
	f.Log = stderrLog(c)
	return err
}

func serveSQL(c *cobra.Command, f *listenFlags) error {
	if err := f.complete(c); err != nil {
		return err
	}
	anonymous, err := dialAnonymously(c)
	if err != nil {
		return err
	}
	defer anonymous.Close()
	f.RunOnCluster = anonymous.runQuery
	server, err := sqlendpoint.Listen(c.Context(), f.Config, v1.NewQueryServiceClient(anonymous))
	if err != nil {
		return err
	}
	if !worker.HasSandbox() {
		f.Log.Warn("queries run without a sandbox, because this kernel has no Landlock")
	}
	printLine(c, "Serving tables to PostgreSQL clients at", server.Addr())
	return server.Serve(c.Context())
}
