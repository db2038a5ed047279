OpenLineageService/Post: [runner, admin, operator]
OpenLineageService/SetEndpoint: [admin, operator]
OpenLineageService/GetEndpoint: [admin, operator]
