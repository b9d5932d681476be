module github.com/cloudfoundry/gosigar

go 1.25.12
