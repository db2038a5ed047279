# How the RPCs of runink.v1 are reached over HTTP (google.api.HttpRule). The .proto files stay
# free of it. RPCs that only nodes call (join, bootstrap, sessions, replication) are not here;
# rest_test.go beside the handler fails when an RPC is in neither list.
#
# Upload and Restore carry bytes in, which the generator cannot map: they are written by hand
# in controlplane/apiserver/rest and described in tools/openapi.
http:
  rules:
    - selector: runink.v1.ClusterService.Status
      get: /v1/cluster
    - selector: runink.v1.ClusterService.ListMembers
      get: /v1/cluster/members
    - selector: runink.v1.ClusterService.RemoveMember
      delete: /v1/cluster/members/{node}
    - selector: runink.v1.ClusterService.RebuildMember
      post: /v1/cluster/members/{node}/rebuild
      body: "*"
    - selector: runink.v1.ClusterService.GetQuorum
      get: /v1/cluster/quorum
    - selector: runink.v1.ClusterService.SetQuorum
      put: /v1/cluster/quorum
      body: quorum
    - selector: runink.v1.ClusterService.TransferLeadership
      post: /v1/cluster/leader
      body: "*"
    - selector: runink.v1.ClusterService.GetRetention
      get: /v1/cluster/retention
    - selector: runink.v1.ClusterService.SetRetention
      put: /v1/cluster/retention
      body: retention
    - selector: runink.v1.ClusterService.GetAddress
      get: /v1/cluster/address
    - selector: runink.v1.ClusterService.SetAddress
      put: /v1/cluster/address
      body: "*"
    - selector: runink.v1.ClusterService.GetLogReceiver
      get: /v1/cluster/logs
    - selector: runink.v1.ClusterService.SetLogReceiver
      put: /v1/cluster/logs
      body: receiver
    - selector: runink.v1.ClusterService.GetAuthority
      get: /v1/cluster/authority
    - selector: runink.v1.ClusterService.OfferAuthority
      post: /v1/cluster/authority/offer
      body: "*"
    - selector: runink.v1.ClusterService.RotateAuthority
      put: /v1/cluster/authority
      body: "*"
    - selector: runink.v1.ClusterService.RotateSecrets
      post: /v1/cluster/rotate/secrets
      body: "*"
    - selector: runink.v1.ClusterService.Snapshot
      get: /v1/cluster/snapshot

    - selector: runink.v1.NodeService.List
      get: /v1/nodes
    - selector: runink.v1.NodeService.Scrapes
      get: /v1/scrapes
      response_body: groups
    - selector: runink.v1.NodeService.Get
      get: /v1/nodes/{name}
    - selector: runink.v1.NodeService.Drain
      post: /v1/nodes/{name}/drain
      body: "*"
    - selector: runink.v1.NodeService.Resume
      post: /v1/nodes/{name}/resume
      body: "*"
    - selector: runink.v1.NodeService.Upgrade
      post: /v1/nodes/{name}/upgrade
      body: "*"
    - selector: runink.v1.NodeService.Label
      patch: /v1/nodes/{name}/labels
      body: "*"
    - selector: runink.v1.NodeService.Remove
      delete: /v1/nodes/{name}
    - selector: runink.v1.NodeService.CreateToken
      post: /v1/tokens
      body: "*"
    - selector: runink.v1.NodeService.ListTokens
      get: /v1/tokens
    - selector: runink.v1.NodeService.RevokeToken
      delete: /v1/tokens/{id}

    - selector: runink.v1.MachineService.List
      get: /v1/machines
    - selector: runink.v1.MachineService.Admit
      put: /v1/machines/{id}
      body: "*"
    - selector: runink.v1.MachineService.Readmit
      post: /v1/nodes/{name}/readmit
      body: "*"
    - selector: runink.v1.MachineService.Forget
      delete: /v1/machines/{id}
    - selector: runink.v1.MachineService.AllowProgram
      put: /v1/boot-programs/{digest}
      body: "*"
    - selector: runink.v1.MachineService.ForbidProgram
      delete: /v1/boot-programs/{digest}

    - selector: runink.v1.HerdService.Put
      put: /v1/herds/{herd.name}
      body: herd
    - selector: runink.v1.HerdService.Get
      get: /v1/herds/{name}
    - selector: runink.v1.HerdService.List
      get: /v1/herds
    - selector: runink.v1.HerdService.Delete
      delete: /v1/herds/{name}
    - selector: runink.v1.HerdService.Egress
      post: /v1/herds/{herd}/egress
      body: "*"
    - selector: runink.v1.HerdService.Mask
      post: /v1/herds/{herd}/mask
      body: "*"

    - selector: runink.v1.IdentityService.WhoAmI
      get: /v1/whoami
    - selector: runink.v1.IdentityService.CanI
      get: /v1/can-i
    - selector: runink.v1.IdentityService.WhoCan
      get: /v1/who-can
    - selector: runink.v1.IdentityService.CreateKey
      post: /v1/herds/{herd}/keys
      body: "*"
    - selector: runink.v1.IdentityService.ListKeys
      get: /v1/keys
    - selector: runink.v1.IdentityService.RenewKey
      post: /v1/keys/{id}/renew
      body: "*"
    - selector: runink.v1.IdentityService.RevokeKey
      delete: /v1/keys/{id}
    - selector: runink.v1.IdentityService.ListOperators
      get: /v1/operators
    - selector: runink.v1.IdentityService.PutOperator
      put: /v1/operators/{name}
      body: "*"
    - selector: runink.v1.IdentityService.RevokeOperator
      delete: /v1/operators/{name}

    - selector: runink.v1.LoginService.ListSessions
      get: /v1/login/sessions
    - selector: runink.v1.LoginService.RevokeSession
      delete: /v1/login/sessions/{id}
    - selector: runink.v1.LoginService.GetProvider
      get: /v1/login/provider
    - selector: runink.v1.LoginService.SetProvider
      put: /v1/login/provider
      body: "*"
    - selector: runink.v1.LoginService.ListBindings
      get: /v1/login/bindings
    - selector: runink.v1.LoginService.Bind
      post: /v1/login/bindings
      body: "*"

    - selector: runink.v1.SecretService.Put
      put: /v1/herds/{herd}/secrets/{path=**}
      body: "*"
    - selector: runink.v1.SecretService.List
      get: /v1/herds/{herd}/secrets
    - selector: runink.v1.SecretService.Delete
      delete: /v1/herds/{herd}/secrets/{path=**}
    - selector: runink.v1.SecretService.Limit
      put: /v1/herds/{herd}/secret-limits/{path=**}
      body: "*"

    - selector: runink.v1.AuditService.List
      get: /v1/audit

    - selector: runink.v1.RunService.Submit
      post: /v1/runs
      body: "*"
    - selector: runink.v1.RunService.List
      get: /v1/runs
    - selector: runink.v1.RunService.Get
      get: /v1/runs/{id}
    - selector: runink.v1.RunService.Watch
      get: /v1/runs/{id}/watch
    - selector: runink.v1.RunService.Cancel
      post: /v1/runs/{id}/cancel
      body: "*"
    - selector: runink.v1.RunService.Delete
      delete: /v1/runs/{id}
    - selector: runink.v1.RunService.Explain
      get: /v1/runs/{id}/explain
    - selector: runink.v1.RunService.Logs
      get: /v1/runs/{id}/logs

    - selector: runink.v1.ScheduleService.Put
      post: /v1/herds/{herd}/schedules
      body: "*"
    - selector: runink.v1.ScheduleService.List
      get: /v1/schedules
    - selector: runink.v1.ScheduleService.Get
      get: /v1/herds/{herd}/schedules/{name}
    - selector: runink.v1.ScheduleService.Pause
      post: /v1/herds/{herd}/schedules/{name}/pause
      body: "*"
    - selector: runink.v1.ScheduleService.Resume
      post: /v1/herds/{herd}/schedules/{name}/resume
      body: "*"
    - selector: runink.v1.ScheduleService.Delete
      delete: /v1/herds/{herd}/schedules/{name}
    - selector: runink.v1.ScheduleService.Backfill
      post: /v1/herds/{herd}/schedules/{name}/backfill
      body: "*"
    - selector: runink.v1.ScheduleService.PreviewBackfill
      post: /v1/herds/{herd}/schedules/{name}/backfill/preview
      body: "*"
    - selector: runink.v1.ScheduleService.StopBackfill
      post: /v1/herds/{herd}/schedules/{name}/backfill/stop
      body: "*"
    - selector: runink.v1.ScheduleService.ListPartitions
      get: /v1/herds/{herd}/schedules/{name}/partitions
    - selector: runink.v1.ScheduleService.GetProject
      get: /v1/herds/{herd}/projects/{name}
    - selector: runink.v1.ScheduleService.PlanProject
      post: /v1/herds/{herd}/projects/{name}/plan
      body: "*"
    - selector: runink.v1.ScheduleService.ApplyProject
      post: /v1/herds/{herd}/projects/{name}/apply
      body: "*"

    - selector: runink.v1.ArtifactService.Stat
      get: /v1/blobs/{digest}/stat
    - selector: runink.v1.ArtifactService.Download
      get: /v1/blobs/{digest}
    - selector: runink.v1.ArtifactService.OpenRejected
      get: /v1/runs/{run}/rejected/{block}
    - selector: runink.v1.ArtifactService.GetStore
      get: /v1/cluster/store
    - selector: runink.v1.ArtifactService.SetStore
      put: /v1/cluster/store
      body: "*"

    - selector: runink.v1.GovernanceService.Lineage
      get: /v1/lineage
    - selector: runink.v1.GovernanceService.ListDatasets
      get: /v1/datasets
    - selector: runink.v1.GovernanceService.OpenLineage
      get: /v1/runs/{run}/openlineage

    - selector: runink.v1.EventService.Watch
      get: /v1/events

    - selector: runink.v1.SchedulerService.Decisions
      get: /v1/scheduler/decisions
