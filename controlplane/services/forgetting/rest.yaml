http:
  rules:
    - selector: runink.v1.ForgettingService.Forget
      post: /v1/herds/{herd}/forgettings
      body: "*"
    - selector: runink.v1.ForgettingService.List
      get: /v1/forgettings
    - selector: runink.v1.ForgettingService.Reapply
      post: /v1/forgettings:reapply
      body: "*"
