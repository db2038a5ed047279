AgentService/Session: [node, control]
AgentService/SliceGrant: [node, control]
AgentService/PushLog: [node, control]
AgentService/StoreLog: [node, control]
