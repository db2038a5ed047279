AccountService/Put: [admin, operator]
AccountService/List: [admin, operator]
AccountService/Delete: [admin, operator]
