package s3

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func TestPlan(t *testing.T) {
	for name, tt := range map[string]struct {
		uri     string
		options map[string]string
		env     map[string]string
		want    connector.Facts
	}{
		"Amazon": {
			"s3://sales/day=${day}/x.parquet",
			map[string]string{"region": "eu-central-1"},
			nil,
			connector.Facts{
				Hosts: []string{"sales.s3.eu-central-1.amazonaws.com:443"}, Namespace: "s3://sales", Name: "day=${day}/x.parquet",
				Options: map[string]string{"region": "eu-central-1", "path_style": "false"},
			},
		},
		"a name with a dot": {
			"s3://my.sales/", nil,
			map[string]string{"AWS_REGION": "us-east-1"},
			connector.Facts{
				Hosts: []string{"s3.us-east-1.amazonaws.com:443"}, Namespace: "s3://my.sales",
				Options: map[string]string{"region": "us-east-1", "path_style": "false"},
			},
		},
		"the user's own server": {
			"s3://sales/a", nil,
			map[string]string{"AWS_ENDPOINT_URL": "http://minio:9000"},
			connector.Facts{
				Hosts: []string{"minio:9000"}, Namespace: "s3://sales", Name: "a",
				Options: map[string]string{"region": "us-east-1", "path_style": "true", "endpoint": "http://minio:9000"},
			},
		},
		"a host for each bucket": {
			"s3://sales/a",
			map[string]string{"endpoint": "https://store.example.org", "path_style": "false", "region": "x"},
			nil,
			connector.Facts{
				Hosts: []string{"sales.store.example.org:443"}, Namespace: "s3://sales", Name: "a",
				Options: map[string]string{"region": "x", "path_style": "false", "endpoint": "https://store.example.org"},
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			isolateEnv(t)
			for name, value := range tt.env {
				t.Setenv(name, value)
			}
			got, err := (&store{}).Plan(connector.Endpoint{URI: tt.uri, Options: tt.options})
			if err != nil || !reflect.DeepEqual(got, tt.want) {
				t.Fatalf("Plan() = %+v, %v; want %+v", got, err, tt.want)
			}
			// A cluster has none of the user's environment variables.
			isolateEnv(t)
			again, err := (&store{}).Plan(connector.Endpoint{URI: tt.uri, Options: got.Options})
			if err != nil || !reflect.DeepEqual(again, got) {
				t.Errorf("Plan() without the environment = %+v, %v; want unchanged facts", again, err)
			}
		})
	}
}

// The region and the endpoint can come from a profile, as they do for the AWS tools.
func TestProfile(t *testing.T) {
	isolateEnv(t)
	config := filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(config, []byte("[profile work]\nregion = eu-west-1\nendpoint_url = http://store:9000\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CONFIG_FILE", config)
	t.Setenv("AWS_PROFILE", "work")
	got, err := (&store{}).Plan(connector.Endpoint{URI: "s3://sales/a"})
	if err != nil || got.Hosts[0] != "store:9000" || got.Options["region"] != "eu-west-1" {
		t.Errorf("Plan() = %+v, %v; want the profile's endpoint and region", got, err)
	}
	t.Setenv("AWS_PROFILE", "other")
	_, err = (&store{}).Plan(connector.Endpoint{URI: "s3://sales/a"})
	wantPermanent(t, err, "other")
}

func TestPlanErrors(t *testing.T) {
	isolateEnv(t)
	for name, tt := range map[string]struct {
		uri, option, value string
		sink               bool
		field              string
	}{
		"no bucket":                    {uri: "s3://", field: "uri"},
		"credentials in the URI":       {uri: "s3://key:planted@sales/a", field: "uri"},
		"a parameter as the bucket":    {uri: "s3://${bucket}/a", field: "uri"},
		"a bad pattern":                {uri: "s3://sales/a[", field: "uri"},
		"an unclosed bracket after **": {uri: "s3://sales/**/a[", field: "uri"},
		"a directory as a sink":        {uri: "s3://sales/out/", sink: true, field: "uri"},
		"a bucket for each value":      {uri: "s3://{country}/sales.csv", sink: true, field: "uri"},
		"an unknown option":            {uri: "s3://sales/a", option: "regoin", value: "x", field: "regoin"},
		"no region":                    {uri: "s3://sales/a", field: "region"},
		"no address":                   {uri: "s3://sales/a", option: "endpoint", value: "minio:9000", field: "endpoint"},
		"credentials in the endpoint":  {uri: "s3://sales/a", option: "endpoint", value: "http://a:planted@minio", field: "endpoint"},
		"not a boolean":                {uri: "s3://sales/a", option: "path_style", value: "perhaps", field: "region"},
	} {
		t.Run(name, func(t *testing.T) {
			e := connector.Endpoint{URI: tt.uri, Sink: tt.sink, Options: map[string]string{}}
			if tt.option != "" {
				e.Options[tt.option] = tt.value
			}
			_, err := (&store{}).Plan(e)
			wantPermanent(t, err, "")
			if e, ok := errors.AsType[*connector.Error](err); !ok || e.Field != tt.field {
				t.Errorf("got %+v, want an error in field %s", e, tt.field)
			}
		})
	}
}

func TestEgress(t *testing.T) {
	isolateEnv(t)
	for _, bucket := range []string{"sales", "my.sales"} {
		for _, o := range []map[string]string{{"region": "us-east-1"}, {"region": "cn-north-1"}, {"endpoint": "https://store.example.org:9000"}, {"endpoint": "http://store.example.org", "path_style": "false"}} {
			connectortest.Egress(t, &store{}, connector.Endpoint{URI: "s3://" + bucket + "/a", Options: o, Auth: "key:secret"})
		}
	}
}

func TestOnlyR2GetsEqualParts(t *testing.T) {
	isolateEnv(t)
	for endpoint, want := range map[string]bool{"": false, "https://s3.example.org": false, "https://account.eu.r2.cloudflarestorage.com": true} {
		facts, err := new(store).Plan(connector.Endpoint{URI: "s3://b/out.csv", Sink: true, Options: map[string]string{"endpoint": endpoint, "region": "auto"}})
		if err != nil || facts.Staging.EqualChunks != want {
			t.Errorf("%q: staging = %+v, %v; want EqualChunks=%t", endpoint, facts.Staging, err, want)
		}
	}
}
