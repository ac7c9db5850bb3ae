module evermind.sh/evermind

go 1.27
