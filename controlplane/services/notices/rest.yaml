http:
  rules:
    - selector: runink.v1.NoticeService.Put
      put: /v1/herds/{herd}/notices
      body: "*"
    - selector: runink.v1.NoticeService.List
      get: /v1/notices
    - selector: runink.v1.NoticeService.Delete
      delete: /v1/herds/{herd}/notices
    - selector: runink.v1.NoticeService.Test
      post: /v1/herds/{herd}/notices/test
      body: "*"
    - selector: runink.v1.NoticeService.SetMail
      put: /v1/notices/mail
      body: server
    - selector: runink.v1.NoticeService.GetMail
      get: /v1/notices/mail
