PushService/Push: [runner, admin, operator]
PushService/Receive: [node, control]
