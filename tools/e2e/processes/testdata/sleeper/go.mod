module example.org/sleeper

go 1.26
