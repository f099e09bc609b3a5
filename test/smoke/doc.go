// Package smoke is the one test of `make test` that runs the built binary. It needs no other program and no privilege.
package smoke
