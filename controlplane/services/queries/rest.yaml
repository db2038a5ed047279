http:
  rules:
    - selector: runink.v1.QueryService.Describe
      get: /v1/herds/{herd}/queries/tables
    - selector: runink.v1.QueryService.Resolve
      post: /v1/herds/{herd}/queries
      body: "*"
    - selector: runink.v1.QueryService.Read
      post: /v1/herds/{herd}/queries/{query}/read
      body: "*"
    - selector: runink.v1.QueryService.Log
      get: /v1/herds/{herd}/queries
