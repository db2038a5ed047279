package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format/parquet"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/tabledir"
)

// tableSample is a table's description, with its first files.
type tableSample struct {
	table.Info
	paths []string
}

// inspectTable reads the first rows of a managed table.
func inspectTable(c *cobra.Command, uri string, rows int) (_ *infer.Table, err error) {
	name, err := parseTableArg(c, uri)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "runink-show-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errs.Join(err, os.RemoveAll(dir)) }()
	var s tableSample
	query := `runink sql "FROM ` + name + `"`
	if herd := c.Flag("herd").Value.String(); herd == "" {
		err = s.findLocal(name)
	} else {
		query += " --herd " + herd
		err = s.download(c, herd, name, dir, rows)
	}
	if err != nil {
		return nil, err
	}
	if d := s.Definition; d != nil {
		return nil, badInput(c, "%s %s stores no rows", d.Kind(), name).WithHint("query it with %s", query)
	}
	return s.inspect(dir, rows)
}

func (s *tableSample) findLocal(name string) error {
	dir := tabledir.In(".")
	t, err := dir.Read(name)
	if errors.Is(err, errs.NotFound) {
		return errs.E(errs.NotFound, "show", "there is no local table %s", name).WithHint("for a table in the cluster, add --herd NAME")
	}
	if s.Schema, s.Definition = t.Schema, t.Definition; err == nil && t.Definition == nil {
		s.paths, err = files.MatchFiles(dir.Files(name))
	}
	return err
}

// download fetches files until they have enough rows. It reads them like the SQL endpoint, so a viewer gets masked copies.
func (s *tableSample) download(c *cobra.Command, herd, name, dir string, rows int) error {
	api, err := dialAPI(c)
	if err != nil {
		return err
	}
	defer api.Close()
	client := v1.NewQueryServiceClient(api)
	resolved, err := client.Resolve(c.Context(), &v1.ResolveQueryRequest{
		RequestId: apiclient.NewRequestID(), Herd: herd, Tables: []*v1.TableReference{{Candidates: []string{name}}}, Statement: "runink show " + plan.TableScheme + name,
	})
	if err != nil || len(resolved.Tables) == 0 {
		return cmp.Or(err, error(table.NotFound(name, "herd "+herd)))
	}
	t := resolved.Tables[0]
	if len(t.Definition) > 0 {
		return json.Unmarshal(t.Definition, &s.Definition)
	}
	if t.Masks != "" {
		eprintf(c, "note: the columns with personal data are masked\n")
	}
	for i := 0; i < len(t.Files) && rows > 0; i++ {
		path := filepath.Join(dir, fmt.Sprint(i, ".parquet"))
		if err := saveTableFile(c.Context(), client, &v1.ReadQueryFilesRequest{Herd: herd, Query: resolved.Query, Table: name, Masks: t.Masks, Files: t.Files[i : i+1]}, path); err != nil {
			return err
		}
		file, err := infer.Files([]string{path}, parquet.Def.Name, plan.ReadOptions{}, 0)
		if err != nil {
			return err
		}
		s.paths, rows = append(s.paths, path), rows-file.Sampled
	}
	return json.Unmarshal(t.Schema, &s.Schema)
}

func saveTableFile(ctx context.Context, client v1.QueryServiceClient, req *v1.ReadQueryFilesRequest, path string) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := client.Read(ctx, req)
	if err != nil {
		return err
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer func() { err = errs.Join(err, file.Close()) }()
	for {
		chunk, err := stream.Recv()
		if err != nil || chunk.End {
			return err
		}
		if _, err := file.Write(chunk.Data); err != nil {
			return err
		}
	}
}

// inspect takes the columns from the schema, because a file can have them in another order, or lack some.
func (s *tableSample) inspect(dir string, rows int) (*infer.Table, error) {
	empty, err := os.Create(filepath.Join(dir, "empty.parquet"))
	if err != nil {
		return nil, err
	}
	if err := errors.Join(compile.WriteEmptyFile(empty, s.Schema), empty.Close()); err != nil {
		return nil, err
	}
	t, err := infer.Files([]string{empty.Name()}, parquet.Def.Name, plan.ReadOptions{}, 0)
	if err != nil {
		return nil, err
	}
	t.AllowLaterNulls(true)
	t.Listed = true
	for i := 0; i < len(s.paths) && len(t.Rows) < rows; i++ {
		file, err := infer.Files(s.paths[i:i+1], parquet.Def.Name, plan.ReadOptions{}, rows-len(t.Rows))
		if err != nil {
			return nil, err
		}
		for _, values := range file.Rows {
			row := make([]*string, len(t.Fields))
			for k, f := range t.Fields {
				if at := plan.FieldIndex(file.Fields, f.Name); at >= 0 {
					row[k] = values[at]
				}
			}
			t.Rows = append(t.Rows, row)
		}
	}
	return t, nil
}
