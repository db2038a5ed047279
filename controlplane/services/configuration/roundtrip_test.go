package configuration_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/configfile"
	"github.com/runink/runink/controlplane/services/configuration"
)

var (
	firstSeed = flag.Uint64("seed", 1, "first seed of TestRandomConfigurations")
	seeds     = flag.Uint64("seeds", 8, "number of seeds of TestRandomConfigurations")
)

// generatedSections omits the sections whose puts need a particular server. TestSecrets covers those.
func generatedSections() []configuration.Section {
	all := slices.DeleteFunc(configuration.Sections(), func(s configuration.Section) bool {
		return slices.Contains([]string{"secrets", "secret_limits", "login", "backups", "traces", "bmcs"}, s.Name)
	})
	// The single requests must come in an order that respects references.
	rank := map[string]int{"herds": -4, "site.qos": -3, "site.partitions": -2, "site.users": -1}
	slices.SortStableFunc(all, func(a, b configuration.Section) int { return cmp.Compare(rank[a.Name], rank[b.Name]) })
	return all
}

// putSingly stores a record with the requests that the put commands send.
func (c *cluster) putSingly(s configuration.Section, record proto.Message) error {
	invoke := func(method string, req proto.Message) error {
		return c.api.Invoke(c.Context(), "/runink.v1."+method, proto.Clone(req), &v1.GetSiteRequest{})
	}
	switch r := record.(type) {
	case *v1.Herd:
		return cmp.Or(invoke("HerdService/Put", &v1.PutHerdRequest{Herd: r}),
			invoke("HerdService/Egress", &v1.HerdEgressRequest{Herd: r.Name, Allow: r.Egress}),
			invoke("HerdService/Mask", &v1.HerdMaskRequest{Herd: r.Name, On: r.Masks}))
	case *v1.NodeLabels:
		return invoke("NodeService/Label", &v1.LabelNodeRequest{Name: r.Nodes, Set: r.Labels})
	case *v1.MailServer:
		return invoke("NoticeService/SetMail", &v1.SetMailServerRequest{Server: r})
	case *v1.Retention:
		return invoke("ClusterService/SetRetention", &v1.SetRetentionRequest{Retention: r})
	case *v1.Quorum:
		return invoke("ClusterService/SetQuorum", &v1.SetQuorumRequest{Quorum: r})
	case *v1.LogReceiver:
		return invoke("ClusterService/SetLogReceiver", &v1.SetLogReceiverRequest{Receiver: r})
	}
	if method := map[string]string{
		"service_accounts": "AccountService/Put", "role_bindings": "LoginService/Bind", "notifications": "NoticeService/Put",
		"llm_providers": "LLMService/PutProvider", "lineage_endpoints": "OpenLineageService/SetEndpoint",
		"machines": "MachineService/Admit", "boot_programs": "MachineService/AllowProgram",
	}[s.Name]; method != "" {
		return invoke(method, record)
	}
	config := &v1.Configuration{}
	s.Add(config, record)
	return invoke("SiteService/Put", &v1.PutSiteRequest{Site: config.Site})
}

// isDeletion reports whether a single request would take the record as a deletion, or ignore it.
func isDeletion(record proto.Message) bool {
	switch r := record.(type) {
	case *v1.BindRequest:
		return r.Role == ""
	case *v1.SetLineageEndpointRequest:
		return r.Url == ""
	}
	return proto.Size(record) == 0
}

type plantedError struct {
	section configuration.Section
	record  proto.Message
	err     error
}

// populate sends random records singly. It returns those that the cluster has accepted, and the others.
func (c *cluster) populate(g generator) (accepted *v1.Configuration, rejected []plantedError) {
	accepted = &v1.Configuration{}
	hasDefault := false
	for _, s := range generatedSections() {
		names := map[string]bool{}
		for range 8 {
			record := g.record(s)
			p, _ := record.(*v1.Partition)
			if names[s.NameOf(record)] || isDeletion(record) || hasDefault && p.GetIsDefault() {
				continue
			}
			if err := c.putSingly(s, record); err != nil {
				rejected = append(rejected, plantedError{s, record, err})
				continue
			}
			names[s.NameOf(record)] = true
			hasDefault = hasDefault || p.GetIsDefault()
			s.Add(accepted, record)
		}
		rejected = slices.DeleteFunc(rejected, func(e plantedError) bool { return e.section.Name == s.Name && names[s.NameOf(e.record)] })
	}
	return accepted, rejected
}

// TestRandomConfigurations compares an apply with the single requests. The first cluster is emptied for each step. The
// second goes directly from one seed's configuration to the next.
func TestRandomConfigurations(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(server.Close)
	address := server.Listener.Addr().String()
	first, second := start(t, "w1", "w2", "w10"), start(t, "w1", "w2", "w10")
	first.mustApply("secrets: [{herd: analytics, path: token}]", withSecrets("secrets/analytics/token", "x"))
	empty := first.export("--without", "mail")
	records, planted := map[string]int{}, 0
	for seed := *firstSeed; seed < *firstSeed+*seeds; seed++ {
		t.Logf("seed %d", seed)
		first.mustApply(empty, overwrite, prune)
		accepted, rejected := first.populate(generator{rand.New(rand.NewPCG(seed, 0)), address})
		want := first.export()
		first.mustNotWrite(func() { first.mustApply(want, prune) })

		data, err := configfile.Marshal(accepted)
		if err != nil {
			t.Fatal(err)
		}
		file := string(data)
		first.mustApply(empty, overwrite, prune)
		for _, e := range rejected {
			first.mustRejectWhole(accepted, e)
		}
		first.mustApply(file, overwrite)
		requireEqual(t, "the export after the apply of\n"+file, want, first.export())
		first.mustNotWrite(func() { first.mustApply(file) })

		secrets := []string{"secrets/analytics/token", "x"}
		for _, n := range accepted.Notifications {
			secrets = append(secrets, "notifications/"+n.Herd+"/webhook", n.Webhook)
		}
		second.mustApply(want, overwrite, prune, withSecrets(secrets...))
		requireEqual(t, "the export of the second cluster", want, second.export())

		planted += len(rejected)
		for _, s := range generatedSections() {
			records[s.Name] += len(s.Records(accepted))
		}
	}
	t.Logf("%d planted errors; records: %v", planted, records)
	for _, section := range slices.Sorted(maps.Keys(records)) {
		if records[section] == 0 && *seeds >= 8 {
			t.Errorf("no valid record was generated for %s; add values for its fields to generator.text", section)
		}
	}
}

// mustRejectWhole checks that a configuration with an error in a section changes nothing.
func (c *cluster) mustRejectWhole(valid *v1.Configuration, e plantedError) {
	c.t.Helper()
	config := proto.CloneOf(valid)
	e.section.Add(config, e.record)
	data, err := configfile.Marshal(config)
	if err != nil {
		c.t.Fatal(err)
	}
	c.mustNotWrite(func() {
		_, err = c.apply(string(data))
		if text := fmt.Sprint(err); !strings.HasPrefix(text, "test.yaml:") || !strings.Contains(text, e.section.Name) {
			c.t.Fatalf("got %v for the record {%v}, which was rejected alone with: %v\n%s", err, e.record, e.err, data)
		}
	})
}
