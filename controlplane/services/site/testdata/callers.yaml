SiteService/Get: [operator]
SiteService/Put: [operator]
SiteService/Delete: [operator]
SiteService/ImportUsage: [operator]
