SliceTokenService/Issue: [node, control]
SliceTokenService/Discover: [anonymous, viewer, runner, admin, node, control, operator, netboot]
SliceTokenService/GetKeySet: [anonymous, viewer, runner, admin, node, control, operator, netboot]
SliceTokenService/Rotate: [operator]
