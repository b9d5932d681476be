module quorumquake.invalid/standin/tidb

go 1.27
