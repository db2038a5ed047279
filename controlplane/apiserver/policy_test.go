package apiserver_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/apiserver"
	"github.com/runink/runink/controlplane/apiserver/rest"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/tools/protocol"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// expectedCallers returns the roles that may call each Service/Method, according to the testdata/callers.yaml files
// of the services.
func expectedCallers(t *testing.T) map[string][]string {
	t.Helper()
	all, err := protocol.Callers("../..")
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func shortMethodName(method string) string { return strings.TrimPrefix(method, "/runink.v1.") }

// This test fails when an RPC is added to the protocol without an authorization rule, or without a row in a
// testdata/callers.yaml file.
func TestPolicyNamesEveryRPC(t *testing.T) {
	rules, expected := apiserver.Policy(), expectedCallers(t)
	methods := apiserver.Methods()
	if len(methods) < 40 {
		t.Fatalf("found only %d methods: the protobuf registry is not being read", len(methods))
	}
	for m := range methods {
		if _, ok := rules[m]; !ok {
			t.Errorf("the policy has no row for %s", m)
		}
		if _, ok := expected[shortMethodName(m)]; !ok {
			t.Errorf("no testdata/callers.yaml has a row for %s", m)
		}
	}
	for m, r := range rules {
		if _, ok := methods[m]; !ok {
			t.Errorf("the policy has a row for %s, which is not in the protocol", m)
		}
		if r.Herd == service.InRequest && methods[m] != nil && methods[m].Input().Fields().ByName("herd") == nil {
			t.Errorf("%s: the rule specifies InRequest, but the request has no herd field", m)
		}
	}
}

// roleCredentials returns one credential for each role.
func roleCredentials(c *inprocess.Cluster) map[service.Role]inprocess.Credential {
	c.T.Helper()
	op := c.Operator()
	if _, err := v1.NewHerdServiceClient(op).Put(c.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "analytics"}}); err != nil {
		c.T.Fatal(err)
	}
	out := map[service.Role]inprocess.Credential{service.Operator: {Cert: func() (*tls.Certificate, error) { return c.OperatorTLS(), nil }}, service.Anonymous: {}}
	for role, name := range map[service.Role]string{service.Viewer: "viewer", service.Runner: "runner", service.Admin: "admin"} {
		k, err := v1.NewIdentityServiceClient(op).CreateKey(c.Context(), &v1.CreateKeyRequest{Herd: "analytics", Role: name})
		if err != nil {
			c.T.Fatal(err)
		}
		out[role] = inprocess.Credential{Key: k.GetSecret()}
	}
	k, err := v1.NewIdentityServiceClient(op).CreateKey(c.Context(), &v1.CreateKeyRequest{Role: "netboot"})
	if err != nil {
		c.T.Fatal(err)
	}
	out[service.Netboot] = inprocess.Credential{Key: k.GetSecret()}
	w := c.JoinWorker("w-" + fmt.Sprint(time.Now().UnixNano()))
	out[service.Node] = inprocess.Credential{Cert: w.NodeDir.TLSCertificate}
	out[service.Control] = inprocess.Credential{Cert: c.Nodes["n1"].NodeDir().TLSCertificate}
	return out
}

// call calls any method with an empty request. The request goes through authentication and authorization, and then
// either fails validation or has a harmless effect.
func call(c *inprocess.Cluster, cl *apiclient.Client, m protoreflect.MethodDescriptor, method string) error {
	in := newMessage(c.T, m.Input())
	out := newMessage(c.T, m.Output())
	if !m.IsStreamingClient() && !m.IsStreamingServer() {
		return cl.Invoke(c.Context(), method, in, out)
	}
	s, err := cl.NewStream(c.Context(), &grpc.StreamDesc{ServerStreams: m.IsStreamingServer(), ClientStreams: m.IsStreamingClient()}, method)
	if err != nil {
		return err
	}
	if err := s.SendMsg(in); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if err := s.CloseSend(); err != nil {
		return err
	}
	if err := s.RecvMsg(out); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

func newMessage(t *testing.T, d protoreflect.MessageDescriptor) proto.Message {
	t.Helper()
	mt, err := protoregistry.GlobalTypes.FindMessageByName(d.FullName())
	if err != nil {
		t.Fatal(err)
	}
	return mt.New().Interface()
}

// deniedByPolicy distinguishes a denial by the policy from a handler's error. Only the authorization step uses the
// operation name "authorize", and it runs before validation.
func deniedByPolicy(err error) bool {
	return err != nil && (errors.Is(err, errs.Denied) || errors.Is(err, errs.Unauthenticated)) && strings.Contains(err.Error(), "authorize")
}

// This test calls each method over gRPC and REST with each role, using every kind of credential that can have the
// role. CanI and WhoCan must agree with the server's behaviour.
//
//test:covers api controlplane tools/testcluster/inprocess
func TestEveryRPCEveryRole(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	hs := c.TrackHosts()
	c.Bootstrap()
	h := hs.WaitLeader(c)
	person := func(role service.Role) inprocess.Credential {
		if role == service.Operator {
			return loginAsMember(c, h, "platform", role, "")
		}
		return loginAsMember(c, h, role.String(), role, "analytics")
	}
	kinds := map[string]map[service.Role]inprocess.Credential{
		"key or certificate": roleCredentials(c),
		"person":             {service.Anonymous: person(service.Anonymous), service.Operator: person(service.Operator)},
		"account":            {},
	}
	for _, role := range []service.Role{service.Viewer, service.Runner, service.Admin} {
		kinds["person"][role] = person(role)
		kinds["account"][role] = c.CreateAccount(role.String(), role)
	}
	mapped, expected, methods := restRules(t), expectedCallers(t), apiserver.Methods()
	for kind, ids := range kinds {
		for role, id := range ids {
			cl, hc := c.DialAs(id), c.REST(id, c.Nodes["n1"].Addr)
			for _, m := range slices.Sorted(maps.Keys(methods)) {
				t.Run(shortMethodName(m)+"/"+role.String()+"/"+kind, func(t *testing.T) {
					want := slices.Contains(expected[shortMethodName(m)], role.String())
					caller := cl
					if kind == "person" && m == v1.LoginService_RevokeSession_FullMethodName {
						caller = c.DialAs(person(role)) // an empty request revokes the caller's own session
					}
					answers := map[string]error{"gRPC": call(c, caller, methods[m], m)}
					if route, ok := mapped[m]; ok { // TestEveryRPCIsMappedOrInternal covers the unmapped methods
						answers["REST"] = callRoute(hc, route)
					}
					for transport, err := range answers {
						if got := !deniedByPolicy(err); got != want || errors.Is(err, errs.Internal) {
							t.Errorf("%s: allowed: %v, want %v and no internal error: %v", transport, got, want, err)
						}
					}
					if can, err := v1.NewIdentityServiceClient(cl).CanI(c.Context(), &v1.CanIRequest{Method: m}); err != nil || can.Allowed != want {
						t.Errorf("CanI returned %v, %v; want %v", can, err, want)
					}
				})
			}
		}
	}
	operator := v1.NewIdentityServiceClient(c.Operator())
	for m, want := range expected {
		if who, err := operator.WhoCan(c.Context(), &v1.WhoCanRequest{Method: m}); err != nil || !slices.Equal(slices.Sorted(slices.Values(who.Roles)), slices.Sorted(slices.Values(want))) {
			t.Errorf("WhoCan for %s returned %v, %v; want %v", m, who.GetRoles(), err, want)
		}
	}
}

func TestHerdKeysStayInTheirHerd(t *testing.T) {
	c := inprocess.New(t)
	c.Bootstrap()
	op := c.Operator()
	for _, h := range []string{"analytics", "other"} {
		if _, err := v1.NewHerdServiceClient(op).Put(c.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: h}}); err != nil {
			t.Fatal(err)
		}
	}
	k, err := v1.NewIdentityServiceClient(op).CreateKey(c.Context(), &v1.CreateKeyRequest{Herd: "analytics", Role: "admin"})
	if err != nil {
		t.Fatal(err)
	}
	foreign, err := v1.NewIdentityServiceClient(op).CreateKey(c.Context(), &v1.CreateKeyRequest{Herd: "other", Role: "viewer"})
	if err != nil {
		t.Fatal(err)
	}
	cl := c.Dial(apiclient.Config{APIKey: k.GetSecret()}, pki.ClientOptions{})
	secrets, keys, herds := v1.NewSecretServiceClient(cl), v1.NewIdentityServiceClient(cl), v1.NewHerdServiceClient(cl)
	put := func(herd string) error {
		_, err := secrets.Put(c.Context(), &v1.PutSecretRequest{Herd: herd, Path: "a", Value: []byte("x")})
		return err
	}
	if err := put("analytics"); err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		err  error
		want errs.Kind
	}{
		"put secret":     {put("other"), errs.Denied},
		"foreign key":    {inprocess.ErrOf(keys.CreateKey(c.Context(), &v1.CreateKeyRequest{Herd: "other", Role: "viewer"})), errs.Denied},
		"foreign herd":   {inprocess.ErrOf(herds.Get(c.Context(), &v1.GetHerdRequest{Name: "other"})), errs.NotFound},
		"revoke foreign": {inprocess.ErrOf(keys.RevokeKey(c.Context(), &v1.RevokeKeyRequest{Id: foreign.GetKey().GetId()})), errs.NotFound},
	} {
		if !errors.Is(tc.err, tc.want) {
			t.Errorf("%s: %v, want %v", name, tc.err, tc.want)
		}
	}
	list, err := herds.List(c.Context(), &v1.ListHerdsRequest{})
	if err != nil || len(list.GetHerds()) != 1 || list.GetHerds()[0].GetName() != "analytics" {
		t.Errorf("herds = %v, %v; want only analytics", list, err)
	}
	all, err := keys.ListKeys(c.Context(), &v1.ListKeysRequest{})
	if err != nil || len(all.GetKeys()) != 1 {
		t.Errorf("keys = %v, %v; want only the herd's own key", all, err)
	}
	// A revoked key is rejected immediately, even on an open connection.
	if _, err := v1.NewIdentityServiceClient(op).RevokeKey(c.Context(), &v1.RevokeKeyRequest{Id: k.GetKey().GetId()}); err != nil {
		t.Fatal(err)
	}
	if err := put("analytics"); !errors.Is(err, errs.Unauthenticated) {
		t.Errorf("revoked key: got %v, want Unauthenticated", err)
	}
	// The herd cannot be deleted while it still owns something.
	if _, err := v1.NewHerdServiceClient(op).Delete(c.Context(), &v1.DeleteHerdRequest{Name: "analytics"}); !errors.Is(err, errs.Conflict) {
		t.Errorf("deleting a herd with a secret: got %v, want Conflict", err)
	}
}

// restRule is the HTTP method and path of an RPC.
type restRule struct{ method, path string }

// restRules returns the HTTP mapping from which the gateway code was generated, keyed by gRPC method.
func restRules(t *testing.T) map[string]restRule {
	t.Helper()
	routes, err := protocol.Routes("../..")
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]restRule{
		v1.ArtifactService_Upload_FullMethodName: {http.MethodPut, rest.UploadPath},
		v1.ClusterService_Restore_FullMethodName: {http.MethodPut, rest.RestorePath},
		v1.PushService_Push_FullMethodName:       {http.MethodPost, rest.PushPath},
	}
	for _, r := range routes {
		method, path := r.HTTP()
		out[r.Method()] = restRule{method, path}
	}
	return out
}

// internalRPCs have no REST route, even though callers other than nodes may use them.
var internalRPCs = map[string]bool{
	"BootstrapService/Offer": true, "BootstrapService/Bootstrap": true,
	"LoginService/Begin": true, "LoginService/Finish": true, "LoginService/Renew": true, "LoginService/Open": true, // an unauthenticated REST request cannot have a body
	"JoinService/Clock": true, "JoinService/Join": true, "MachineService/Boot": true, "MachineService/Challenge": true, "MachineService/Attest": true,
	"ClusterService/Recover": true, "ClusterService/SnapshotReplica": true, // they are for one replica, but the external address leads to any
	"JoinService/CheckKey": true, "MachineService/CheckNode": true, "MachineService/GetTrust": true,
	"StepService/Open":     true, // a bidirectional stream
	"BackupService/GetKey": true, // only the CLI reads and writes backup files
}

// This test fails when a new RPC has no REST route and is not listed as internal. It also checks an assumption of
// the gateway: an RPC that anonymous callers may use never takes a request body.
func TestEveryRPCIsMappedOrInternal(t *testing.T) {
	rules := restRules(t)
	for m := range apiserver.Methods() {
		r, mapped := rules[m]
		forOthers := slices.ContainsFunc(apiserver.Policy()[m].Allow, func(r service.Role) bool { return r != service.Node && r != service.Control })
		if internal := internalRPCs[shortMethodName(m)] || !forOthers; mapped == internal {
			t.Errorf("%s: has a REST route = %v, is internal = %v; want exactly one of them", m, mapped, internal)
		}
		if mapped && r.method != http.MethodGet && apiserver.Policy()[m].Allows(service.Anonymous) {
			t.Errorf("%s is a mutation that is open to anonymous callers, but the gateway rejects it without credentials", m)
		}
	}
	for m := range rules {
		if apiserver.Methods()[m] == nil {
			t.Errorf("rest.yaml maps %s, which is not in the protocol", m)
		}
	}
}

var pathParameter = regexp.MustCompile(`\{([a-z.]+)(=\*\*)?\}`)

// callRoute calls an RPC over REST with the smallest request that its path allows. The request ID is deliberately
// too short, so a mutation is authorized and then rejected by validation.
func callRoute(r *inprocess.RESTClient, rule restRule) error {
	path := pathParameter.ReplaceAllStringFunc(rule.path, func(p string) string {
		switch pathParameter.FindStringSubmatch(p)[1] {
		case "herd", "herd.name":
			return "analytics"
		case "digest":
			return "sha256:" + strings.Repeat("0", 64)
		}
		return "1" // valid both as a name and as a number
	})
	var body io.Reader
	switch rule.method {
	case http.MethodPost, http.MethodPut, http.MethodPatch:
		body = strings.NewReader("{}")
	}
	resp, err := r.Send(rule.method, path, body, "Idempotency-Key", "short")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	// The response may be an unbounded stream, so read only one byte.
	if resp.StatusCode < 300 {
		if _, err := resp.Body.Read(make([]byte, 1)); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		return nil
	}
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	return inprocess.ResponseError(resp, data)
}
