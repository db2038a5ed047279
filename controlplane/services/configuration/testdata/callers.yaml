ConfigurationService/Export: [operator]
ConfigurationService/Apply: [operator]
