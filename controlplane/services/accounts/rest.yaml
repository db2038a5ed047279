http:
  rules:
    - selector: runink.v1.AccountService.Put
      put: /v1/herds/{herd}/accounts/{name}
      body: "*"
    - selector: runink.v1.AccountService.List
      get: /v1/accounts
    - selector: runink.v1.AccountService.Delete
      delete: /v1/herds/{herd}/accounts/{name}
