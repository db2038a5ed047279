package iceberg

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// restCatalog is a client of https://github.com/apache/iceberg/blob/main/open-api/rest-catalog-open-api.yaml.
type restCatalog struct {
	http *http.Client
	// logIn returns a client without a cached token.
	logIn          func() (*http.Client, error)
	url, warehouse string
	namespace      []string
	name           string
	// configure sets these paths.
	namespaces, tables string
}

// parseIdentifier parses iceberg://NAMESPACE.TABLE. A namespace may have several levels.
func parseIdentifier(uri string) (namespace []string, name string, err error) {
	identifier := strings.TrimPrefix(uri, "iceberg://")
	levels := strings.Split(identifier, ".")
	if len(levels) < 2 || strings.Contains("."+identifier+".", "..") || strings.Contains(identifier, "/") {
		return nil, "", connector.InvalidField("uri", "use iceberg://NAMESPACE.TABLE, or remove catalog= to use a path", "%q is not the name of a table in a catalog", identifier)
	}
	return levels[:len(levels)-1], levels[len(levels)-1], nil
}

func newRESTCatalog(e connector.Endpoint, l login) (r *restCatalog, err error) {
	r = &restCatalog{url: strings.TrimRight(e.Options[optionCatalog], "/"), warehouse: e.Options[optionWarehouse]}
	if r.namespace, r.name, err = parseIdentifier(e.URI); err != nil {
		return nil, err
	}
	r.logIn = func() (*http.Client, error) { return l.client(e, r.url) }
	r.http, err = r.logIn()
	return r, err
}

// statusError is a response that reports a failure.
type statusError struct {
	status  int
	message string
}

func (e *statusError) Error() string {
	return strings.TrimSuffix(fmt.Sprintf("%d %s: %s", e.status, http.StatusText(e.status), e.message), ": ")
}

func statusOf(err error) int {
	if e, ok := errors.AsType[*statusError](err); ok {
		return e.status
	}
	return 0
}

// call sends a POST request, or a GET request if request is nil. response may be nil.
func (r *restCatalog) call(ctx context.Context, path string, request object, response any) error {
	err := r.callOnce(ctx, path, request, response)
	if !rejectsToken(statusOf(err)) {
		return err
	}
	// A catalog that restarts or rotates its keys rejects a token before its stated expiry.
	client, err := r.logIn()
	if err != nil {
		return err
	}
	r.http = client
	return r.callOnce(ctx, path, request, response)
}

func rejectsToken(status int) bool {
	const authenticationTimeout = 419 // defined by the catalog's API
	return status == http.StatusUnauthorized || status == authenticationTimeout
}

func (r *restCatalog) callOnce(ctx context.Context, path string, request object, response any) error {
	method, body := http.MethodGet, new(bytes.Buffer)
	if request != nil {
		method = http.MethodPost
		if err := json.NewEncoder(body).Encode(request); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, r.url+"/v1/"+path, body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := r.http.Do(req)
	if err != nil {
		return r.explain(err)
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		var failure struct{ Error struct{ Message string } }
		if json.NewDecoder(io.LimitReader(resp.Body, 1<<20)).Decode(&failure) != nil {
			failure.Error.Message = "the response is not from an Iceberg catalog"
		}
		return r.explain(&statusError{resp.StatusCode, failure.Error.Message})
	}
	if response == nil {
		_, err = io.Copy(io.Discard, resp.Body)
	} else {
		err = json.NewDecoder(resp.Body).Decode(response)
	}
	return r.explain(err)
}

func (r *restCatalog) explain(err error) error {
	if err == nil || isPermanent(err) {
		return err
	}
	if refused := explainLogin(err); refused != nil {
		return refused
	}
	switch status := statusOf(err); {
	case status == http.StatusConflict:
		return fmt.Errorf("%w: %w", errConflict, err)
	case rejectsToken(status) || status == http.StatusForbidden:
		return connector.Invalid(loginHint, "the catalog %s denied access: %w", r.url, err)
	case status != 0 && !isTemporary(status):
		return connector.Invalid("check catalog= and warehouse=, and the catalog's log", "the catalog %s rejected a request: %w", r.url, err)
	}
	return &connector.Error{Err: fmt.Errorf("the catalog %s is unavailable: %w", r.url, err), Hint: "check that the catalog is running and reachable"}
}

func isTemporary(status int) bool {
	return status >= 500 || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout
}

// configure asks the catalog for the warehouse's paths, once.
func (r *restCatalog) configure(ctx context.Context) error {
	if r.tables != "" {
		return nil
	}
	path := "config"
	if r.warehouse != "" {
		path += "?warehouse=" + url.QueryEscape(r.warehouse)
	}
	var config struct {
		Defaults, Overrides struct {
			Prefix    string
			Separator string `json:"namespace-separator"`
		}
	}
	if err := r.call(ctx, path, nil, &config); err != nil {
		return err
	}
	var levels []string
	for _, level := range r.namespace {
		levels = append(levels, url.PathEscape(level))
	}
	r.namespaces = strings.TrimPrefix(strings.Trim(cmp.Or(config.Overrides.Prefix, config.Defaults.Prefix), "/")+"/namespaces", "/")
	r.tables = r.namespaces + "/" + strings.Join(levels, cmp.Or(config.Overrides.Separator, config.Defaults.Separator, "%1F")) + "/tables"
	return nil
}

func (r *restCatalog) tablePath() string { return r.tables + "/" + url.PathEscape(r.name) }

func (r *restCatalog) load(ctx context.Context) (*table, error) {
	if err := r.configure(ctx); err != nil {
		return nil, err
	}
	var response struct{ Metadata json.RawMessage }
	if err := r.call(ctx, r.tablePath(), nil, &response); statusOf(err) == http.StatusNotFound {
		return nil, connector.Invalid("check the name and warehouse=", "%w %s.%s in the catalog %s", errNoTable, strings.Join(r.namespace, "."), r.name, r.url)
	} else if err != nil {
		return nil, err
	}
	return parseTable(response.Metadata)
}

func (r *restCatalog) create(ctx context.Context, d *definition) error {
	if err := r.call(ctx, strings.TrimSuffix(r.tables, "/tables"), nil, nil); statusOf(err) == http.StatusNotFound {
		if err := r.call(ctx, r.namespaces, object{"namespace": r.namespace, "properties": object{}}, nil); err != nil && !errors.Is(err, errConflict) {
			return err
		}
	} else if err != nil && statusOf(err) != http.StatusForbidden { // creating tables is a separate privilege
		return err
	}
	properties := map[string]string{"format-version": strconv.Itoa(d.formatVersion)}
	maps.Copy(properties, d.properties)
	return r.call(ctx, r.tables, object{"name": r.name, "schema": d.schema, "partition-spec": d.spec, "properties": properties}, nil)
}

func (r *restCatalog) commit(ctx context.Context, base *table, u *update) error {
	requirements := []object{
		{"type": "assert-table-uuid", "uuid": base.UUID},
		{"type": "assert-current-schema-id", "current-schema-id": base.CurrentSchemaID},
		{"type": "assert-ref-snapshot-id", "ref": mainBranch, "snapshot-id": base.CurrentSnapshotID},
	}
	var updates []any
	if u.schema != nil {
		requirements = append(requirements, object{"type": "assert-last-assigned-field-id", "last-assigned-field-id": base.LastColumnID})
		updates = append(updates, object{"action": "add-schema", "schema": u.schema, "last-column-id": u.lastColumnID}, object{"action": "set-current-schema", "schema-id": -1})
	}
	if u.snapshot != nil {
		updates = append(updates, object{"action": "add-snapshot", "snapshot": u.snapshot}, struct {
			Action string `json:"action"`
			Name   string `json:"ref-name"`
			reference
		}{"set-snapshot-ref", mainBranch, u.head(base)})
	}
	if len(u.properties) > 0 {
		updates = append(updates, object{"action": "set-properties", "updates": u.properties})
	}
	for name, ref := range base.Refs {
		if name != mainBranch && len(u.expired)+len(u.expiredRefs) > 0 { // What expires depends on every reference.
			requirements = append(requirements, object{"type": "assert-ref-snapshot-id", "ref": name, "snapshot-id": ref.Snapshot})
		}
	}
	for _, name := range u.expiredRefs {
		updates = append(updates, object{"action": "remove-snapshot-ref", "ref-name": name})
	}
	for _, id := range u.expired { // older catalogs accept only one snapshot for each action
		updates = append(updates, object{"action": "remove-snapshots", "snapshot-ids": []int64{id}})
	}
	err := r.call(ctx, r.tablePath(), object{"identifier": object{"namespace": r.namespace, "name": r.name}, "requirements": requirements, "updates": updates}, nil)
	if statusOf(err) == http.StatusBadRequest && u.snapshot != nil {
		// A commit to another branch takes the sequence number without violating any requirement.
		if now, loadErr := r.load(ctx); loadErr == nil && now.LastSequenceNumber != base.LastSequenceNumber {
			return errConflict
		}
	}
	return err
}
