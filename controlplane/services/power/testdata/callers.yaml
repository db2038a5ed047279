PowerService/PutBMC: [operator]
PowerService/DeleteBMC: [operator]
PowerService/List: [operator]
PowerService/Switch: [operator]
