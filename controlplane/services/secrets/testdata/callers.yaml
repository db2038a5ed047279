SecretService/Put: [admin, operator]
SecretService/List: [admin, operator]
SecretService/Delete: [admin, operator]
SecretService/Limit: [admin, operator]
