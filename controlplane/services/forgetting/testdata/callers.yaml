ForgettingService/Forget: [admin, operator]
ForgettingService/List: [admin, operator]
