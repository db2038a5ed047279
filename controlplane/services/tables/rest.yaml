http:
  rules:
    - selector: runink.v1.TableService.List
      get: /v1/tables
    - selector: runink.v1.TableService.Get
      get: /v1/herds/{herd}/tables/{name}
    - selector: runink.v1.TableService.History
      get: /v1/herds/{herd}/tables/{name}/history
    - selector: runink.v1.TableService.Restore
      post: /v1/herds/{herd}/tables/{name}/restore
      body: "*"
    - selector: runink.v1.TableService.Put
      put: /v1/herds/{herd}/tables/{name}
      body: "*"
    - selector: runink.v1.TableService.Drop
      delete: /v1/herds/{herd}/tables/{name}
