QueryService/Describe: [viewer, runner, admin, operator]
QueryService/Resolve: [viewer, runner, admin, operator]
QueryService/Read: [viewer, runner, admin, operator]
QueryService/Log: [admin, operator]
