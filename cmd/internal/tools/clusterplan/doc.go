// Package clusterplan works out the configuration files of `cluster init`. It reads the folders of existing nodes, but
// writes no files.
//
//	plan.go     the nodes, their addresses and their configuration
//	witness.go  which nodes are witnesses
//	haproxy.go  the configuration of the HAProxy in front of the nodes
//	steps.go    the instructions for the operator
package clusterplan
