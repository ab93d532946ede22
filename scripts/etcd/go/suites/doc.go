// Package suites makes the end-to-end tests of etcd a dependency of this module. ../../suites.sh runs them.
package suites
