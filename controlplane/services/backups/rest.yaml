http:
  rules:
    - selector: runink.v1.BackupService.Set
      put: /v1/cluster/backups
      body: "*"
    - selector: runink.v1.BackupService.Get
      get: /v1/cluster/backups
    - selector: runink.v1.BackupService.Start
      post: /v1/cluster/backups/start
      body: "*"
