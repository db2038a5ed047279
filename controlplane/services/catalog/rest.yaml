http:
  rules:
    - selector: runink.v1.CatalogService.Search
      get: /v1/catalog
    - selector: runink.v1.CatalogService.Get
      get: /v1/catalog/dataset
    - selector: runink.v1.CatalogService.Set
      patch: /v1/catalog/dataset
      body: "*"
    - selector: runink.v1.CatalogService.Import
      put: /v1/catalog/dataset
      body: "*"
    - selector: runink.v1.CatalogService.Delete
      delete: /v1/catalog/dataset
    - selector: runink.v1.CatalogService.Check
      post: /v1/herds/{herd}/catalog/check
      body: "*"
    - selector: runink.v1.CatalogService.Quality
      get: /v1/catalog/quality
    - selector: runink.v1.CatalogService.SetTerm
      put: /v1/herds/{herd}/terms
      body: "*"
    - selector: runink.v1.CatalogService.ListTerms
      get: /v1/terms
