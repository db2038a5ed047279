package sqlendpoint

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/sqlcmd/worker"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// maxLoggedBytes is the API's limit on a statement.
const maxLoggedBytes = 2048

func workerTable(t *v1.QueryTable) worker.Table {
	out := worker.Table{Name: t.GetName(), Rows: t.GetRows(), Bytes: t.GetBytes(), Schema: t.GetSchema(), Definition: t.GetDefinition(), PartitionColumn: t.GetPartitionColumn()}
	for _, e := range t.GetExtents() {
		out.Extents = append(out.Extents, worker.Extent{From: e.GetFrom(), To: e.GetTo()})
	}
	return out
}

func (c *session) listTables(ctx context.Context) (tables []worker.Table, _ error) {
	resp, err := c.server.api.Describe(ctx, &v1.DescribeTablesRequest{Herd: c.herd})
	for _, t := range resp.GetTables() {
		tables = append(tables, workerTable(t))
	}
	return tables, err
}

// resolve adds the tables of a query to its request. It always calls the API, so a revoked key runs no further query.
func (q *query) resolve(text *syntax.QueryText) (err error) {
	c, request := q.session, q.request
	if request.OnlyDescribe { // Nothing is read, so nothing is logged.
		request.Tables, err = c.listTables(q.ctx)
		return err
	}
	resolution := &v1.ResolveQueryRequest{RequestId: apiclient.NewRequestID(), Herd: c.herd, Statement: shortened(text.Redacted)}
	for _, path := range text.Tables {
		if names, isSystem := request.Session.Candidates(path); !isSystem {
			resolution.Tables = append(resolution.Tables, &v1.TableReference{Candidates: names})
		}
	}
	if q.resolved, err = c.server.api.Resolve(q.ctx, resolution); err != nil {
		return err
	}
	c.accessVersions.Store(q, q.resolved.GetAccessVersion())
	for _, t := range q.resolved.GetTables() {
		request.Tables = append(request.Tables, workerTable(t))
	}
	return nil
}

// grant puts the files that a query needs in its directory, unless the query must run on the cluster.
func (q *query) grant(needs worker.Needs) (worker.Grant, error) {
	var size int64
	digests := map[string][]string{}
	for _, t := range q.resolved.GetTables() {
		indexes, isRead := needs.Files[t.GetName()]
		if isRead && len(t.GetExtents()) == 0 {
			digests[t.GetName()] = t.GetFiles()
			size += t.GetBytes()
		}
		for i, extent := range t.GetExtents() {
			if _, isNeeded := slices.BinarySearch(indexes, i); isNeeded {
				digests[t.GetName()] = append(digests[t.GetName()], t.GetFiles()[i])
				size += extent.GetBytes()
			}
		}
	}
	switch limit := q.session.server.CacheSize; {
	case needs.External != "":
		return q.grantRun("ask an admin for that role, or to load the data into a table", "it reads external table "+needs.External)
	case size > limit:
		return q.grantRun("limit it to fewer partitions, or ask for that role or a larger --cache-size",
			fmt.Sprintf("it reads %s, and the endpoint's limit is %s", units.HumanSize(size), units.Size(limit)))
	}
	for _, t := range q.resolved.GetTables() {
		if err := q.session.provideFiles(q.ctx, q.resolved.GetQuery(), t, digests[t.GetName()], q.request.FilesDir(t.GetName())); err != nil {
			return worker.Grant{}, err
		}
	}
	return worker.Grant{}, nil
}

func (q *query) grantRun(hint, reason string) (worker.Grant, error) {
	if !q.resolved.GetMayRun() {
		return worker.Grant{}, failure(codeDenied, hint, "this query must run on the cluster, which requires the runner role: %s", reason)
	}
	return worker.Grant{OnCluster: true}, nil
}

// runOnCluster stores the output of a run as the query's result.
func (q *query) runOnCluster(run worker.Run) (_ struct{}, err error) {
	s := q.session.server
	file, err := os.OpenFile(q.request.ResultFile(), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o400)
	if err != nil {
		return struct{}{}, err
	}
	err = s.RunOnCluster(q.ctx, ClusterRun{Run: run, Herd: q.session.herd, MaxBytes: s.CacheSize, Output: file})
	if err != nil && errs.KindOf(err) == errs.Internal {
		err = worker.RunError(err)
	}
	return struct{}{}, errs.Join(err, file.Close())
}

func shortened(statement string) string {
	const ellipsis = "…"
	if len(statement) <= maxLoggedBytes {
		return statement
	}
	return strings.ToValidUTF8(statement[:maxLoggedBytes-len(ellipsis)], "") + ellipsis
}

func (c *session) provideFiles(ctx context.Context, query uint64, t *v1.QueryTable, digests []string, dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	cache := c.server.cache
	table := tableKey{c.herd, t.GetName()}
	var wanted []wantedFile
	for i, digest := range digests {
		wanted = append(wanted, wantedFile{fileKey{digest, t.GetMasks()}, filepath.Join(dir, fmt.Sprintf("%010d.parquet", i))})
	}
	if err := cache.retain(table, t.GetFiles()); err != nil {
		return err
	}
	if wanted = cache.link(table, wanted); len(wanted) == 0 {
		return nil
	}
	// The tiles of a dashboard ask for the same files at once.
	release, err := cache.downloads.Take(ctx, fmt.Sprint(table, t.GetMasks()))
	if err != nil {
		return err
	}
	defer release()
	request := &v1.ReadQueryFilesRequest{Herd: c.herd, Query: query, Table: t.GetName(), Masks: t.GetMasks()}
	const filesPerCall = 1000
	for files := range slices.Chunk(cache.link(table, wanted), filesPerCall) {
		if err := c.download(ctx, request, files); err != nil {
			return errors.Join(err, cache.trim())
		}
	}
	return cache.trim()
}

func (c *session) download(ctx context.Context, request *v1.ReadQueryFilesRequest, files []wantedFile) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	request.Files = nil
	for _, f := range files {
		request.Files = append(request.Files, f.digest)
	}
	stream, err := c.server.api.Read(ctx, request)
	if err != nil {
		return err
	}
	for _, f := range files {
		if err := receiveFile(stream, f.path); err != nil {
			return err
		}
		if err := c.server.cache.add(tableKey{c.herd, request.Table}, f); err != nil {
			return err
		}
	}
	return nil
}

func receiveFile(stream grpc.ServerStreamingClient[v1.ReadQueryFilesResponse], path string) (err error) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o400)
	if err != nil {
		return err
	}
	defer func() { err = errs.Join(err, file.Close()) }()
	for {
		chunk, err := stream.Recv()
		if err != nil || chunk.GetEnd() {
			return errs.Wrap("download a table", err)
		}
		if _, err := file.Write(chunk.GetData()); err != nil {
			return err
		}
	}
}
