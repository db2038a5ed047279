http:
  rules:
    - selector: runink.v1.SiteService.Get
      get: /v1/site
    - selector: runink.v1.SiteService.Put
      patch: /v1/site
      body: site
    - selector: runink.v1.SiteService.ImportUsage
      post: /v1/site/usage
      body: "*"
    - selector: runink.v1.SiteService.Delete
      delete: /v1/site/{kind}/{name}
