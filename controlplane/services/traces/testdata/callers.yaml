TraceService/GetReceiver: [operator]
TraceService/SetReceiver: [operator]
