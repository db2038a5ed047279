version = "0.5.1-dev"
