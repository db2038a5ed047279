package markers

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// site is a cluster with one worker, on which histories are played one after another.
type site struct {
	*inprocess.Cluster
	operator *apiclient.Client
	worker   *worker
	stranger *caller // an admin of another herd
}

func newSite(t *testing.T, engine string) *site {
	c := inprocess.New(t)
	c.Engine = engine
	c.Bootstrap()
	c.PutHerd("other", nil)
	s := &site{Cluster: c, operator: c.Operator()}
	s.worker = startWorker(s)
	s.stranger = s.newCaller("an admin of another herd", c.CreateKey("other", "admin"))
	return s
}

// caller holds a credential, and a session of the web UI that was opened with it.
type caller struct {
	name    string
	api     *apiclient.Client
	browser *inprocess.Browser
}

func (s *site) newCaller(name, key string) *caller {
	c := &caller{name, s.DialAs(inprocess.Credential{Key: key}), s.Browser(s.Nodes["n1"])}
	if page, body := c.browser.Login(key, "/ui/herds"); page != "/ui/herds" {
		s.T.Fatalf("%s cannot log in: %s", name, body)
	}
	return c
}

func (s *site) download(ctx context.Context, digest string) (content []byte, _ error) {
	stream, err := v1.NewArtifactServiceClient(s.operator).Download(ctx, &v1.DownloadBlobRequest{Digest: digest})
	for err == nil {
		var chunk *v1.DownloadBlobResponse
		chunk, err = stream.Recv()
		content = append(content, chunk.GetData()...)
	}
	if errors.Is(err, io.EOF) {
		return content, nil
	}
	return nil, err
}

// herdTables implements compile.TableCatalog.
type herdTables struct {
	api  v1.TableServiceClient
	herd string
}

func (herdTables) Names(context.Context, string) ([]string, error) { return nil, nil }

func (c herdTables) Find(ctx context.Context, _, name string, version int) (info table.Info, _ error) {
	t, err := c.api.Get(ctx, &v1.GetTableRequest{Herd: c.herd, Name: name, Version: int32(version)})
	if err != nil {
		return info, err
	}
	info.Rows = t.Rows
	err = json.Unmarshal(t.Schema, &info.Schema)
	return info, err
}
