package connect_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
)

// flaky is a connector for flaky:///PATH, a file of JSON lines. Its option fails= names the requests that fail, and how: the
// first two of each. PATH.REQUEST counts them.
type flaky struct{}

// seekable is flaky with ranges, for seekable:///PATH.
type seekable struct{ flaky }

func (flaky) file(e connector.Endpoint) string {
	_, file, _ := strings.Cut(e.URI, "://")
	return file
}

// try returns the number of a request from 1, and whether it is to fail.
func (f flaky) try(e connector.Endpoint, request string) (n int, fails bool) {
	before, _ := os.ReadFile(f.file(e) + "." + request) // at first there is none
	if err := os.WriteFile(f.file(e)+"."+request, append(before, '.'), 0o644); err != nil {
		panic(err)
	}
	return len(before) + 1, len(before) < 2 && strings.Contains(e.Options["fails"], request)
}

func (flaky) Plan(e connector.Endpoint) (connector.Facts, error) {
	return connector.Facts{Format: "jsonl", Hosts: []string{"flaky:1"}, Options: e.Options, Once: e.Options["twice"] == ""}, nil
}

func (f flaky) Splits(_ context.Context, e connector.Endpoint) ([]connector.Split, error) {
	if _, fails := f.try(e, "list"); fails {
		return nil, errors.New("no list today")
	}
	info, err := os.Stat(f.file(e))
	if err != nil {
		return nil, connector.Invalid("make it", "%v", err)
	}
	return []connector.Split{{Name: "all", Size: info.Size()}}, nil
}

func (f flaky) Read(_ context.Context, e connector.Endpoint, _ connector.Split, w io.Writer) error {
	return f.from(e, 0, w)
}

func (s seekable) ReadRange(_ context.Context, e connector.Endpoint, _ connector.Split, offset, _ int64, w io.Writer) error {
	return s.from(e, offset, w)
}

func (f flaky) from(e connector.Endpoint, offset int64, w io.Writer) error {
	data, err := os.ReadFile(f.file(e))
	if err != nil {
		return err
	}
	n, fails := f.try(e, "read")
	if n > 1 && e.Options["changes"] != "" {
		lines := slices.Collect(bytes.Lines(data))
		slices.Reverse(lines)
		data = slices.Concat(lines...)
	}
	if data = data[offset:]; fails {
		data = data[:len(data)*n/3+1] // within a row
	}
	if _, err := w.Write(data); err != nil || !fails {
		return err
	}
	if n == 1 {
		return errors.New("the connection broke")
	}
	os.Exit(3)
	return nil
}

func (f flaky) Check(_ context.Context, e connector.Endpoint) error {
	if _, fails := f.try(e, "check"); fails {
		return errors.New("no check today")
	}
	return nil
}

func (f flaky) Publish(_ context.Context, e connector.Endpoint, p connector.Publication) error {
	files, err := p.Files(e)
	if err != nil {
		return err
	}
	content, err := io.ReadAll(io.NewSectionReader(files[0], 0, files[0].Size))
	if _, fails := f.try(e, "publish"); fails || err != nil {
		return errors.New("no publication today")
	}
	return os.WriteFile(f.file(e), content, 0o644)
}

func TestRetry(t *testing.T) {
	var rows strings.Builder
	for i := range 200_000 {
		rows.WriteString(`{"id":` + strconv.Itoa(i) + `,"text":"as long as some row"}` + "\n")
	}
	const twice = " @retry(2, backoff=1ms)"
	for name, c := range map[string]struct{ scheme, source, sink, want string }{
		"from the beginning":  {"flaky", ", fails=list-read)" + twice, ")", ""},
		"by ranges":           {"seekable", ", fails=read) @retry(1, backoff=1ms)", ")", ""},
		"a sink":              {"flaky", ")", ", fails=check-publish)" + twice, ""},
		"without @retry":      {"flaky", ", fails=read)", ")", "the connection broke"},
		"too few":             {"flaky", ", fails=list) @retry(1, backoff=1ms)", ")", "no list today"},
		"past the budget":     {"flaky", ", fails=read) @retry(2, backoff=1h)", ")", "the connection broke"},
		"other rows":          {"flaky", ", fails=read, changes=yes)" + twice, ")", "differ from those before the failure"},
		"a sink that doubles": {"flaky", ")", ", twice=yes)" + twice, "could then get rows twice"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := world(t)
			if err := os.WriteFile(filepath.Join(dir, "rows"), []byte(rows.String()), 0o644); err != nil {
				t.Fatal(err)
			}
			_, err := run(t, dir, fmt.Sprintf("@source(\"%s://DIR/rows\", on_error=fail%s\n\n@sink(\"flaky://DIR/out\"%s\n", c.scheme, c.source, c.sink))
			got, missing := os.ReadFile(filepath.Join(dir, "out"))
			if c.want == "" && (err != nil || string(got) != rows.String()) {
				t.Errorf("%d of %d bytes arrived: %v", len(got), rows.Len(), err)
			}
			if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || missing == nil) {
				t.Errorf("%d bytes arrived: %v, want %q", len(got), err, c.want)
			}
		})
	}
}

func TestNoRetryOfWhatCannotPass(t *testing.T) {
	dir := world(t)
	_, err := run(t, dir, "@source(\"flaky://DIR/none\", on_error=fail) @retry(5, backoff=1ms)\n\n@sink(\"file://out.csv\")\n")
	if asked, _ := os.ReadFile(filepath.Join(dir, "none.list")); err == nil || len(asked) != 1 {
		t.Errorf("the connector was asked %d times: %v", len(asked), err)
	}
}
