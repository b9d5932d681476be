module quorumquake.invalid/reader

go 1.22
