package configuration

import (
	"context"
	"errors"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/services/backups"
	"github.com/runink/runink/controlplane/services/login"
	"github.com/runink/runink/controlplane/services/openlineage"
	"github.com/runink/runink/controlplane/services/power"
	"github.com/runink/runink/controlplane/services/traces"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// clusterSettings returns the settings of the sections outside the site, by name.
func clusterSettings() map[string]setting {
	return map[string]setting{
		"herds": herdSetting(), "secrets": herdSecretSetting(), "service_accounts": accountSetting(), "secret_limits": secretLimitSetting(),
		"login": loginSetting(), "role_bindings": bindingSetting(), "node_labels": labelSetting(),
		"mail": mailSetting(), "notifications": notificationSetting(), "llm_providers": llmSetting(), "lineage_endpoints": lineageSetting(),
		"retention": retentionSetting(), "quorum": quorumSetting(), "backups": backupSetting(), "logs": logSetting(), "traces": traceSetting(),
		"machines": machineSetting(), "boot_programs": programSetting(), "bmcs": bmcSetting(),
	}
}

func herdSetting() setting {
	return setting{
		key: []protoreflect.Name{"name"},
		read: readAs[*v1.Herd](func(ctx context.Context, w *workspace) ([]*v1.Herd, error) {
			resp, err := serverOf[v1.HerdServiceServer](w).List(ctx, &v1.ListHerdsRequest{})
			return resp.GetHerds(), err
		}),
		put:        putHerd,
		remove:     removeHerd,
		narrows:    func(old, record proto.Message) bool { return len(deniedEgress(old, record)) > 0 },
		standalone: true,
	}
}

// removeHerd replaces a hint that names a flag of another command.
func removeHerd(ctx context.Context, w *workspace, old proto.Message) error {
	err := removeWith(v1.HerdServiceServer.Delete)(ctx, w, old)
	if hint := errs.HintOf(err); strings.Contains(hint, "--runs") {
		return errs.E(errs.KindOf(err), "", "%s", err).WithHint("%s", strings.Replace(hint, "--runs", "`runink herd delete "+old.(*v1.Herd).Name+" --runs`", 1))
	}
	return err
}

func putHerd(ctx context.Context, w *workspace, old, record proto.Message) error {
	before, _ := old.(*v1.Herd)
	herd := record.(*v1.Herd)
	if err := call(ctx, w, v1.HerdServiceServer.Put, &v1.PutHerdRequest{Herd: herd}); err != nil {
		return err
	}
	if !slices.Equal(herd.Egress, before.GetEgress()) {
		req := &v1.HerdEgressRequest{Herd: herd.Name, Allow: herd.Egress, Deny: deniedEgress(old, record)}
		if err := call(ctx, w, v1.HerdServiceServer.Egress, req); err != nil {
			return inField(err, "egress")
		}
	}
	if herd.Masks == before.GetMasks() {
		return nil
	}
	return call(ctx, w, v1.HerdServiceServer.Mask, &v1.HerdMaskRequest{Herd: herd.Name, On: herd.Masks})
}

func deniedEgress(old, record proto.Message) []string {
	before, _ := old.(*v1.Herd)
	return slicesx.Without(before.GetEgress(), func(rule string) bool { return slices.Contains(record.(*v1.Herd).Egress, rule) })
}

func accountSetting() setting {
	return setting{
		key: []protoreflect.Name{"herd", "name"},
		read: readAs[*v1.PutAccountRequest](func(ctx context.Context, w *workspace) ([]*v1.Account, error) {
			resp, err := serverOf[v1.AccountServiceServer](w).List(ctx, &v1.ListAccountsRequest{})
			return resp.GetAccounts(), err
		}),
		// AccountService.Put cannot remove a description.
		put: putAs(func(ctx context.Context, w *workspace, req *v1.PutAccountRequest) error {
			a := identity.Account{Herd: req.Herd, Name: req.Name, Role: req.Role, Description: req.Description}
			return w.h.Propose(ctx, identity.CmdAccountPut, identity.AccountPut{Account: a, ClearDescription: a.Description == ""}, "", nil)
		}),
		remove: removeWith(v1.AccountServiceServer.Delete),
	}
}

func loginSetting() setting {
	return setting{
		read: readOne(func(_ context.Context, w *workspace) (*v1.SetProviderRequest, error) {
			return login.Export(w.h, w.draft.View())
		}),
		put: putWith(v1.LoginServiceServer.SetProvider),
		secret: &secretField{name: "client_secret", receiver: func(record proto.Message) string {
			p := record.(*v1.SetProviderRequest).Provider
			return p.GetIssuer() + " " + p.GetCa()
		}},
		standalone: true,
	}
}

func bindingSetting() setting {
	return setting{
		key: []protoreflect.Name{"herd", "group"},
		read: readAs[*v1.BindRequest](func(ctx context.Context, w *workspace) ([]*v1.Binding, error) {
			resp, err := serverOf[v1.LoginServiceServer](w).ListBindings(ctx, &v1.ListBindingsRequest{})
			return resp.GetBindings(), err
		}),
		expand: eachEntry(func(b *v1.BindRequest) error { return require("role", b.Role) }),
		put:    putWith(v1.LoginServiceServer.Bind),
		remove: func(ctx context.Context, w *workspace, record proto.Message) error {
			b := record.(*v1.BindRequest)
			return call(ctx, w, v1.LoginServiceServer.Bind, &v1.BindRequest{Herd: b.Herd, Group: b.Group})
		},
	}
}

// require rejects an empty value that the service would take as a deletion.
func require(field, value string) error {
	if value != "" {
		return nil
	}
	return errs.E(errs.Invalid, "", "a value is required").WithField(field).WithHint("to delete the record, remove it and use --prune")
}

func mailSetting() setting {
	return setting{
		read: readOne(func(ctx context.Context, w *workspace) (*v1.MailServer, error) {
			server, err := serverOf[v1.NoticeServiceServer](w).GetMail(ctx, &v1.GetMailServerRequest{})
			if errors.Is(err, errs.NotFound) {
				return &v1.MailServer{}, nil
			}
			return server, err
		}),
		put: putAs(func(ctx context.Context, w *workspace, server *v1.MailServer) error {
			return call(ctx, w, v1.NoticeServiceServer.SetMail, &v1.SetMailServerRequest{Server: server})
		}),
	}
}

func notificationSetting() setting {
	return setting{
		key: []protoreflect.Name{"herd"},
		read: readAs[*v1.PutNoticesRequest](func(ctx context.Context, w *workspace) ([]*v1.Notices, error) {
			resp, err := serverOf[v1.NoticeServiceServer](w).List(ctx, &v1.ListNoticesRequest{})
			return resp.GetNotices(), err
		}),
		put:    putWith(v1.NoticeServiceServer.Put),
		remove: removeWith(v1.NoticeServiceServer.Delete),
		secret: &secretField{name: "webhook", allowsURL: true}, // The URL of a chat service's webhook is its credential.
	}
}

func llmSetting() setting {
	return setting{
		key: []protoreflect.Name{"herd", "name"},
		// A provider with a program is a user's batch job, whose script is private.
		read: readAs[*v1.PutLLMProviderRequest](func(ctx context.Context, w *workspace) ([]*v1.LLMProvider, error) {
			resp, err := serverOf[v1.LLMServiceServer](w).ListProviders(ctx, &v1.ListLLMProvidersRequest{})
			return slices.DeleteFunc(resp.GetProviders(), func(p *v1.LLMProvider) bool { return p.Url == "" }), err
		}),
		put:    putWith(v1.LLMServiceServer.PutProvider),
		remove: removeWith(v1.LLMServiceServer.DeleteProvider),
	}
}

func lineageSetting() setting {
	return setting{
		key: []protoreflect.Name{"herd"},
		read: readAs[*v1.SetLineageEndpointRequest](func(_ context.Context, w *workspace) ([]*v1.SetLineageEndpointRequest, error) {
			return openlineage.Export(w.draft.View())
		}),
		expand: eachEntry(func(e *v1.SetLineageEndpointRequest) error { return require("url", e.Url) }),
		put:    putWith(v1.OpenLineageServiceServer.SetEndpoint),
		remove: func(ctx context.Context, w *workspace, record proto.Message) error {
			req := &v1.SetLineageEndpointRequest{Herd: record.(*v1.SetLineageEndpointRequest).Herd}
			return call(ctx, w, v1.OpenLineageServiceServer.SetEndpoint, req)
		},
	}
}

func retentionSetting() setting {
	return setting{
		read: readOne(func(ctx context.Context, w *workspace) (*v1.Retention, error) {
			return serverOf[v1.ClusterServiceServer](w).GetRetention(ctx, &v1.GetRetentionRequest{})
		}),
		put: putAs(func(ctx context.Context, w *workspace, r *v1.Retention) error {
			return call(ctx, w, v1.ClusterServiceServer.SetRetention, &v1.SetRetentionRequest{Retention: withZeros(r)})
		}),
	}
}

func quorumSetting() setting {
	return setting{
		read: readOne(func(ctx context.Context, w *workspace) (*v1.Quorum, error) {
			return serverOf[v1.ClusterServiceServer](w).GetQuorum(ctx, &v1.GetQuorumRequest{})
		}),
		put: putAs(func(ctx context.Context, w *workspace, q *v1.Quorum) error {
			return call(ctx, w, v1.ClusterServiceServer.SetQuorum, &v1.SetQuorumRequest{Quorum: withZeros(q)})
		}),
	}
}

// withZeros sets the absent numbers of a record to 0, which selects their defaults instead of their current values.
func withZeros[R proto.Message](record R) R {
	record = proto.CloneOf(record)
	m := record.ProtoReflect()
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		m.Set(fields.Get(i), m.Get(fields.Get(i)))
	}
	return record
}

func backupSetting() setting {
	return setting{
		read: readOne(func(_ context.Context, w *workspace) (*v1.SetBackupsRequest, error) {
			return backups.Export(w.h, w.draft.View())
		}),
		put: putAs(func(ctx context.Context, w *workspace, req *v1.SetBackupsRequest) error {
			if isEmpty(req) {
				req = &v1.SetBackupsRequest{Uri: "off"}
			}
			return call(ctx, w, v1.BackupServiceServer.Set, req)
		}),
		secret:     &secretField{name: "credentials", receiver: func(record proto.Message) string { return record.(*v1.SetBackupsRequest).Endpoint }},
		standalone: true,
	}
}

func logSetting() setting {
	return setting{
		read: readOne(func(ctx context.Context, w *workspace) (*v1.LogReceiver, error) {
			return serverOf[v1.ClusterServiceServer](w).GetLogReceiver(ctx, &v1.GetLogReceiverRequest{})
		}),
		put: putAs(func(ctx context.Context, w *workspace, r *v1.LogReceiver) error {
			return call(ctx, w, v1.ClusterServiceServer.SetLogReceiver, &v1.SetLogReceiverRequest{Receiver: r})
		}),
	}
}

func traceSetting() setting {
	return setting{
		read: readOne(func(_ context.Context, w *workspace) (*v1.SetTraceReceiverRequest, error) {
			return traces.Export(w.h, w.draft.View())
		}),
		put: putWith(v1.TraceServiceServer.SetReceiver),
		secret: &secretField{name: "headers", receiver: func(record proto.Message) string {
			r := record.(*v1.SetTraceReceiverRequest)
			return originOf(r.Url) + " " + r.Ca
		}},
		standalone: true,
	}
}

func machineSetting() setting {
	return setting{
		key: []protoreflect.Name{"id"},
		read: readAs[*v1.AdmitMachineRequest](func(ctx context.Context, w *workspace) ([]*v1.Machine, error) {
			resp, err := serverOf[v1.MachineServiceServer](w).List(ctx, &v1.ListMachinesRequest{})
			return slices.DeleteFunc(resp.GetMachines(), func(m *v1.Machine) bool { return m.Node == "" }), err
		}),
		expand: eachEntry(func(m *v1.AdmitMachineRequest) (err error) {
			m.Id, err = identity.ParseMachine(m.Id)
			return err
		}),
		put:         putWith(v1.MachineServiceServer.Admit),
		remove:      removeWith(v1.MachineServiceServer.Forget),
		recreatable: true,
		standalone:  true,
	}
}

func programSetting() setting {
	return setting{
		key: []protoreflect.Name{"digest"},
		read: readAs[*v1.AllowProgramRequest](func(ctx context.Context, w *workspace) ([]*v1.BootProgram, error) {
			resp, err := serverOf[v1.MachineServiceServer](w).List(ctx, &v1.ListMachinesRequest{})
			return resp.GetPrograms(), err
		}),
		put:    putWith(v1.MachineServiceServer.AllowProgram),
		remove: removeWith(v1.MachineServiceServer.ForbidProgram),
	}
}

func bmcSetting() setting {
	return setting{
		key: []protoreflect.Name{"node"},
		read: readAs[*v1.PutBMCRequest](func(_ context.Context, w *workspace) ([]*v1.PutBMCRequest, error) {
			return power.Export(w.h, w.draft.View())
		}),
		put:    putWith(v1.PowerServiceServer.PutBMC),
		remove: removeWith(v1.PowerServiceServer.DeleteBMC),
		secret: &secretField{name: "password", receiver: func(record proto.Message) string {
			b := record.(*v1.PutBMCRequest)
			return originOf(b.Url) + " " + b.Fingerprint
		}},
		standalone: true,
	}
}
