//go:build suites

package suites

// Only `go mod tidy` reads this file. It keeps what these packages and their tests need in go.mod and go.sum.
import (
	_ "go.etcd.io/etcd/tests/v3/common"
	_ "go.etcd.io/etcd/tests/v3/e2e"
)
