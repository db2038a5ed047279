http:
  rules:
    - selector: runink.v1.AnnotationService.List
      get: /v1/annotations
    - selector: runink.v1.AnnotationService.Add
      post: /v1/herds/{herd}/annotations
      body: "*"
    - selector: runink.v1.AnnotationService.Delete
      post: /v1/herds/{herd}/annotations:delete
      body: "*"
    - selector: runink.v1.AnnotationService.SetStore
      put: /v1/annotation-store
      body: "*"
    - selector: runink.v1.AnnotationService.GetStore
      get: /v1/annotation-store
