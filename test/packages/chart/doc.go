// Package chart tests what the Helm chart renders, with Helm's own engine and without Kubernetes. Unlike its parent, it
// needs no release and no privileges, and is a part of `make test-integration`.
package chart
