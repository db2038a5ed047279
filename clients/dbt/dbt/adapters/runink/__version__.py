version = "0.4.1-dev"
