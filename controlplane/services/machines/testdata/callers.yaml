MachineService/List: [operator]
MachineService/Admit: [operator]
MachineService/Forget: [operator]
MachineService/Boot: [control, operator, netboot]
