package overview

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
)

func TestCertificateStates(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		days       int
		acme, want string
	}{{-1, "", "expired"}, {29, "", "expires soon"}, {31, "", "valid"}, {2, "https://ca.test", "valid"}, {-1, "https://ca.test", "expired"}} {
		got := addressCertificate(&v1.OutsideAddress{Expires: timestamppb.New(now.AddDate(0, 0, c.days)), AcmeDirectory: c.acme}, now)
		if len(got) != 1 || got[0].State != c.want {
			t.Errorf("%+v: certificates = %+v, want one in state %q", c, got, c.want)
		}
	}
}

func TestNearlyFullQuota(t *testing.T) {
	cells := Herds([]*v1.Herd{{Used: &v1.Resources{MilliCpu: 1800, Memory: 1 << 20}, Quota: &v1.Resources{MilliCpu: 2000, Memory: 2 << 20}}}).Rows[0].Cells
	for i, want := range []Cell{{Text: "1.8 of 2 (90%)", Value: 1800, Tone: Warning}, {Text: "1.0 MiB of 2.0 MiB (50%)", Value: 1 << 20}, {Text: "0 B, no limit"}} {
		if cells[i+1] != want {
			t.Errorf("got %+v, want %+v", cells[i+1], want)
		}
	}
}

func TestDurations(t *testing.T) {
	for d, want := range map[time.Duration]string{
		0: "under 0.1 s", 400 * time.Millisecond: "0.4 s", 42 * time.Second: "42 s", 185 * time.Second: "3 min 05 s",
		127 * time.Minute: "2 h 07 min", 76 * time.Hour: "3 d 04 h",
	} {
		if got := Duration(d); got != want {
			t.Errorf("%s: got %q, want %q", d, got, want)
		}
	}
}

func TestShowCommand(t *testing.T) {
	for uri, want := range map[string]string{
		"s3://lake/day={day}/part-{#}.parquet": `runink show 's3://lake/day=*/part-*.parquet'`,
		"s3://lake/it's {a}.csv":               `runink show 's3://lake/it'\''s *.csv'`,
		"iceberg://s3://lake/orders":           `runink show 'iceberg://s3://lake/orders'`,
	} {
		if got := ShowCommand(&v1.RunOutput{Uri: uri}); got != want {
			t.Errorf("%s: got %s, want %s", uri, got, want)
		}
	}
}
