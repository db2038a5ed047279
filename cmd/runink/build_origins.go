package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/sdk/connector"
)

// recordOrigins adds to each database source the tables that it reads through views and partitions, so that the cluster
// applies their PII marks. secrets holds the values of --secret.
//
// A source with a contract must build without its server. Therefore a failure is only a warning, and that server is
// asked only if this machine has the source's secret. The cluster treats the columns of an untraced source as unresolved.
func recordOrigins(ctx context.Context, stderr io.Writer, p *plan.Plan, secrets map[string][]byte) {
	timeouts := map[string]error{} // by server, so that a silent server delays the build only once
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Kind != plan.KindSource || !dataset.IsSQLDatabase(b.URI) || strings.Contains(b.URI, "${") {
			continue
		}
		auth := cmp.Or(string(secrets[b.Auth()]), os.Getenv(plan.SecretVariable(b.Auth())))
		usage, err := connector.UsageOf(b.Connector.Options)
		if isSampled := b.Contract == b.Name; usage.IsTraced || !isSampled && auth == "" {
			continue
		}
		err = cmp.Or(err, timeouts[b.Connector.Namespace])
		if err == nil {
			err = traceSource(ctx, stderr, p, b, auth)
		}
		if errors.Is(err, context.DeadlineExceeded) {
			timeouts[b.Connector.Namespace] = err
		}
		if err != nil && ctx.Err() == nil {
			fmt.Fprintf(stderr, "warning: if its database has PII marks, viewers will see no column of source %s, because its server could not be inspected: %s\n",
				b.Name, sanitize(err.Error()))
		}
	}
}

func traceSource(ctx context.Context, stderr io.Writer, p *plan.Plan, b *plan.Block, auth string) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	program, err := connect.Find(plan.Scheme(b.URI))
	if err != nil {
		return err
	}
	e := connector.Endpoint{Block: b.Name, URI: b.URI, Options: b.Connector.Options, Auth: auth, Resume: b.Connector.Resume, Follow: b.IsStreaming()}
	e.Params = connect.ParamsIn(e.Options, p.Params, nil)
	c, err := connect.New(program, e, connect.Options{Log: stderr})
	if err != nil {
		return err
	}
	relations, err := c.Relations(ctx)
	usage, usageErr := connector.UsageOf(e.Options)
	if err := errors.Join(err, usageErr, c.Close()); err != nil {
		return err
	}
	usage.Origins, usage.IsTraced = dataset.TraceOrigins(relations), true
	b.Connector.Options, err = usage.Into(e.Options)
	return err
}
