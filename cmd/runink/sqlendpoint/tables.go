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
	return worker.Table{Name: t.GetName(), Rows: t.GetRows(), Bytes: t.GetBytes(), Schema: t.GetSchema(), Definition: t.GetDefinition()}
}

func (c *session) listTables(ctx context.Context) (tables []worker.Table, _ error) {
	resp, err := c.server.api.Describe(ctx, &v1.DescribeTablesRequest{Herd: c.herd})
	for _, t := range resp.GetTables() {
		tables = append(tables, workerTable(t))
	}
	return tables, err
}

// provideTables adds the tables of a query to its request, and puts their files in its directory. It always calls the API, so a
// revoked key runs no further query.
func (c *session) provideTables(ctx context.Context, request *worker.Request, text *syntax.QueryText) (err error) {
	if request.OnlyDescribe { // Nothing is read, so nothing is logged.
		request.Tables, err = c.listTables(ctx)
		return err
	}
	for range maxResolutions {
		request.Tables = nil
		if err = c.provideLatestVersions(ctx, request, text); !errors.Is(err, errs.Conflict) {
			break
		}
	}
	return err
}

// maxResolutions limits how often a query starts again because a compaction, an erasure or a mark has changed its files.
const maxResolutions = 3

func (c *session) provideLatestVersions(ctx context.Context, request *worker.Request, text *syntax.QueryText) error {
	resolution := &v1.ResolveQueryRequest{RequestId: apiclient.NewRequestID(), Herd: c.herd, Statement: shortened(text.Redacted)}
	for _, path := range text.Tables {
		if names, isSystem := request.Session.Candidates(path); !isSystem {
			resolution.Tables = append(resolution.Tables, &v1.TableReference{Candidates: names})
		}
	}
	resp, err := c.server.api.Resolve(ctx, resolution)
	if err != nil {
		return err
	}
	var size int64
	for _, t := range resp.GetTables() {
		size += t.GetBytes()
	}
	if limit := c.server.CacheSize; size > limit {
		return failure(codeLimit, "run it on the cluster with runink sql --herd, or raise --cache-size", "the query's tables have %s, but the limit is %s", units.HumanSize(size), units.Size(limit))
	}
	for _, t := range resp.GetTables() {
		if err := c.provideFiles(ctx, resp.GetQuery(), t, request.FilesDir(t.GetName())); err != nil {
			return err
		}
		request.Tables = append(request.Tables, workerTable(t))
	}
	return nil
}

func shortened(statement string) string {
	const ellipsis = "…"
	if len(statement) <= maxLoggedBytes {
		return statement
	}
	return strings.ToValidUTF8(statement[:maxLoggedBytes-len(ellipsis)], "") + ellipsis
}

func (c *session) provideFiles(ctx context.Context, query uint64, t *v1.QueryTable, dir string) error {
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil { // An earlier resolution may have filled it.
		return err
	}
	cache := c.server.cache
	table := tableKey{c.herd, t.GetName()}
	var wanted []wantedFile
	for i, digest := range t.GetFiles() {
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
