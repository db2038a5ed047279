EventService/Watch: [viewer, runner, admin, operator]
