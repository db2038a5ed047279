package iceberg

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/apache/iceberg-go"
	icecatalog "github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/catalog/rest"
	icetable "github.com/apache/iceberg-go/table"
	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/runink/runink/internal/lake"
	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// restCatalog is a table in a REST catalog. It is safe for concurrent use, because any request to S3 may renew the
// credentials that the catalog vends.
type restCatalog struct {
	url         string
	identifier  icetable.Identifier
	options     map[string]string
	login       login
	storeSecret string
	// namesStore is true if the endpoint has its own keys and server. Reading a file then needs no catalog.
	namesStore bool

	mu        sync.Mutex
	transport struct{ http.RoundTripper }
	session   *rest.Catalog // nil until the next request
	signing   aws.Config    // of the session
	wantsKeys bool          // the catalog is asked to vend credentials
	loaded    *access       // from the last response
}

// parseIdentifier parses iceberg://NAMESPACE.TABLE. A namespace may have several levels.
func parseIdentifier(uri string) (icetable.Identifier, error) {
	text := strings.TrimPrefix(uri, "iceberg://")
	levels := strings.Split(text, ".")
	if len(levels) < 2 || strings.Contains("."+text+".", "..") || strings.Contains(text, "/") {
		return nil, connector.InvalidField("uri", "use iceberg://NAMESPACE.TABLE, or remove catalog= to use a path", "%q is not the name of a table in a catalog", text)
	}
	return levels, nil
}

// newRESTCatalog also makes store use the access that the catalog grants.
func newRESTCatalog(e connector.Endpoint, l login, storeSecret string, store *lake.Store) (*restCatalog, error) {
	identifier, err := parseIdentifier(e.URI)
	if err != nil {
		return nil, err
	}
	if e.Options[optionSigV4] != "" && l != (login{}) {
		return nil, connector.InvalidField(optionSigV4, `remove this option, or "token" and "credential" from the secret`, "SigV4 together with OAuth is not supported")
	}
	hasKeys, err := s3client.NamesCredentials(e.Options, storeSecret)
	if err != nil {
		return nil, err
	}
	r := &restCatalog{
		url: strings.TrimRight(e.Options[optionCatalog], "/"), identifier: identifier,
		options: e.Options, login: l, storeSecret: storeSecret, wantsKeys: !hasKeys, namesStore: hasKeys && e.Options["region"] != "",
	}
	store.GrantFor = r.grantFor
	return r, r.logIn()
}

// logIn drops the cached token.
func (r *restCatalog) logIn() (err error) {
	r.transport.RoundTripper, err = r.login.transport(r.options, r.storeSecret, r.url)
	return err
}

// connect reads the catalog's configuration.
func (r *restCatalog) connect(ctx context.Context) (err error) {
	// Without a configuration, the library would look for credentials itself if the catalog asks for SigV4.
	signing := aws.Config{Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
		return aws.Credentials{}, connector.Invalid("set sigv4= to the service's signing name", "the catalog requires SigV4")
	})}
	options := []rest.Option{
		rest.WithCustomTransport(&r.transport), rest.WithWarehouseLocation(r.options[optionWarehouse]),
		rest.WithAdditionalProps(iceberg.Properties{"snapshot-loading-mode": string(rest.SnapshotModeAll)}),
	}
	if service := r.options[optionSigV4]; service != "" {
		server, err := s3client.ParseServer(ctx, r.options, r.options[optionBucket])
		if err != nil {
			return err
		}
		if signing, err = s3client.Config(ctx, server, r.storeSecret); err != nil {
			return err
		}
		options = append(options, rest.WithSigV4RegionSvc(signing.Region, service))
	}
	if !r.wantsKeys {
		options = append(options, rest.WithHeaders(map[string]string{"X-Iceberg-Access-Delegation": ""}))
	}
	r.signing = signing
	r.session, err = rest.NewCatalog(ctx, "runink", r.url, append(options, rest.WithAwsConfig(signing))...)
	return err
}

// call makes one request. The caller must hold r.mu. The exchange is empty if the request was not sent.
func (r *restCatalog) call(ctx context.Context, token string, request func(context.Context) error) (*exchange, error) {
	if r.session == nil {
		if x, err := r.send(ctx, "", r.connect); err != nil {
			return &exchange{}, r.explain(x.status, err)
		}
	}
	// The library also fails if it cannot parse the table in a response, which parseTable may accept.
	x, err := r.send(ctx, token, request)
	if x.succeeded() {
		return x, nil
	}
	return x, r.explain(x.status, err)
}

func (r *restCatalog) send(ctx context.Context, token string, request func(context.Context) error) (*exchange, error) {
	x := &exchange{token: token}
	if err := request(x.attach(ctx)); !rejectsToken(x.status) {
		return x, err
	}
	// A catalog that restarts or rotates its keys rejects a token before its stated expiry.
	*x = exchange{}
	if err := r.logIn(); err != nil {
		return x, err
	}
	return x, request(x.attach(ctx))
}

func rejectsToken(status int) bool {
	const authenticationTimeout = 419 // defined by the catalog's API
	return status == http.StatusUnauthorized || status == authenticationTimeout
}

func (r *restCatalog) explain(status int, err error) error {
	if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent {
		return e
	}
	if refused := explainLogin(err); refused != nil {
		return refused
	}
	if status != 0 {
		err = fmt.Errorf("%d %s: %w", status, http.StatusText(status), err)
	}
	switch {
	case status == http.StatusConflict:
		return fmt.Errorf("%w: %w", errConflict, err)
	case rejectsToken(status) || status == http.StatusForbidden:
		return connector.Invalid(loginHint+"; or set sigv4=", "the catalog %s denied access: %w", r.url, err)
	case status != 0 && !isTemporary(status), errors.Is(err, rest.ErrEndpointNotSupported), errors.Is(err, icecatalog.ErrInvalidIdentifier):
		return connector.Invalid("check catalog= and warehouse=, and the catalog's log", "the catalog %s rejected a request: %w", r.url, err)
	}
	return &connector.Error{Err: fmt.Errorf("the catalog %s is unavailable: %w", r.url, err), Hint: "check that the catalog is running and reachable"}
}

func isTemporary(status int) bool {
	return status >= 500 || status == http.StatusTooManyRequests || status == http.StatusRequestTimeout
}

// callForTable is like call, for a request whose response may have credentials. To get those is a separate privilege.
func (r *restCatalog) callForTable(ctx context.Context, request func(context.Context) error) (*exchange, error) {
	x, err := r.call(ctx, "", request)
	if x.status != http.StatusForbidden || !r.wantsKeys || r.loaded != nil {
		return x, err
	}
	r.session, r.wantsKeys = nil, false
	if x, err = r.call(ctx, "", request); err != nil {
		r.session, r.wantsKeys = nil, true
	}
	return x, err
}

func (r *restCatalog) load(ctx context.Context) (*table, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.loadLocked(ctx)
}

func (r *restCatalog) loadLocked(ctx context.Context) (*table, error) {
	x, err := r.callForTable(ctx, func(ctx context.Context) error {
		_, err := r.session.LoadTable(ctx, r.pathIdentifier())
		return err
	})
	if x.status == http.StatusNotFound {
		return nil, connector.Invalid("check the name and warehouse=", "%w %s in the catalog %s", errNoTable, strings.Join(r.identifier, "."), r.url)
	} else if err != nil {
		return nil, err
	}
	t, granted, err := r.parseResponse(x)
	if err != nil {
		return nil, err
	}
	if err := granted.check(); err != nil {
		return nil, err
	}
	granted.table, r.loaded = t.UUID, granted
	return t, nil
}

// parseResponse parses the response to a request for a table.
func (r *restCatalog) parseResponse(x *exchange) (*table, *access, error) {
	var response struct {
		Metadata json.RawMessage
		access
	}
	if json.Unmarshal(x.body, &response) != nil { // The error could quote credentials.
		return nil, nil, r.explain(0, errors.New("the response is not from an Iceberg catalog"))
	}
	t, err := parseTable(response.Metadata)
	return t, &response.access, err
}

func (r *restCatalog) create(ctx context.Context, d *definition) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	columns, err := d.schema.library()
	if err != nil {
		return err
	}
	if err := r.createNamespace(ctx); err != nil {
		return err
	}
	properties := iceberg.Properties{icetable.PropertyFormatVersion: strconv.Itoa(d.formatVersion)}
	maps.Copy(properties, d.properties)
	_, err = r.callForTable(ctx, func(ctx context.Context) error {
		_, err := r.session.CreateTable(ctx, r.identifier, columns, icecatalog.WithPartitionSpec(&d.spec), icecatalog.WithProperties(properties))
		return err
	})
	return err
}

// preview cannot use the catalog's staged creation, because each task would get another location.
func (r *restCatalog) preview(*definition) (*table, error) { return nil, nil }

func (r *restCatalog) createNamespace(ctx context.Context) error {
	namespace := icecatalog.NamespaceFromIdent(r.identifier)
	x, err := r.call(ctx, "", func(ctx context.Context) error {
		_, err := r.session.LoadNamespaceProperties(ctx, namespace)
		return err
	})
	switch {
	case x.status == http.StatusForbidden, errors.Is(err, rest.ErrEndpointNotSupported): // Creating tables is a separate privilege.
		return nil
	case x.status != http.StatusNotFound:
		return err
	}
	_, err = r.call(ctx, "", func(ctx context.Context) error {
		return r.session.CreateNamespace(ctx, namespace, iceberg.Properties{})
	})
	if errors.Is(err, errConflict) {
		return nil
	}
	return err
}

func (r *restCatalog) commit(ctx context.Context, base *table, u *update) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	requirements, err := u.requirements(base)
	if err != nil {
		return err
	}
	actions, err := u.actions(base)
	if err != nil {
		return err
	}
	x, err := r.call(ctx, r.loaded.Config["token"], func(ctx context.Context) error {
		exchangeOf(ctx).amend = r.restoreName
		_, _, err := r.session.CommitTable(ctx, r.pathIdentifier(), requirements, actions)
		return err
	})
	if x.status == http.StatusBadRequest && u.snapshot != nil {
		// A commit to another branch takes the sequence number without violating any requirement.
		if now, loadErr := r.loadLocked(ctx); loadErr == nil && now.LastSequenceNumber != base.LastSequenceNumber {
			return errConflict
		}
	}
	return err
}
