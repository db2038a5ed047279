package s3

import (
	"context"
	"io"
	"maps"
	"sync"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/runink/runink/internal/s3client"
	"github.com/runink/runink/sdk/connector"
)

// store implements the connector. It caches the client of the last server, to reuse its connections.
type store struct {
	mu           sync.Mutex
	client       *s3.Client
	endpoint     parsedEndpoint
	lastEndpoint connector.Endpoint
}

// open returns the client and the parsed form of an endpoint.
func (s *store) open(ctx context.Context, e connector.Endpoint) (*s3.Client, parsedEndpoint, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client != nil && s.lastEndpoint.URI == e.URI && s.lastEndpoint.Auth == e.Auth && maps.Equal(s.lastEndpoint.Options, e.Options) {
		return s.client, s.endpoint, nil
	}
	p, err := parseEndpoint(ctx, e)
	if err != nil {
		return nil, parsedEndpoint{}, err
	}
	c := s.client
	if c == nil || p.Server != s.endpoint.Server || e.Auth != s.lastEndpoint.Auth {
		if c, err = s3client.New(ctx, p.Server, e.Auth); err != nil {
			return nil, parsedEndpoint{}, err
		}
	}
	s.client, s.endpoint, s.lastEndpoint = c, p, e
	return c, p, nil
}

// Read implements connector.Source.
func (s *store) Read(ctx context.Context, e connector.Endpoint, split connector.Split, w io.Writer) error {
	return s.ReadRange(ctx, e, split, 0, split.Size, w)
}

// ReadRange implements connector.Ranges. A negative length reads to the end.
func (s *store) ReadRange(ctx context.Context, e connector.Endpoint, split connector.Split, offset, length int64, w io.Writer) error {
	c, p, err := s.open(ctx, e)
	if err != nil {
		return err
	}
	return s3client.CopyRange(ctx, c, p.bucket, split, offset, length, w)
}
