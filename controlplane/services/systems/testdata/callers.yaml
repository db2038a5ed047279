SystemService/List: [operator]
SystemService/Put: [operator]
SystemService/Delete: [operator]
SystemService/Sync: [node, control]
