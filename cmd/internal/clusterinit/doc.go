// Package clusterinit works out the configuration files of `cluster init`. It reads the folders of existing nodes, but
// writes no files.
//
//	plan.go          the nodes, their addresses and their configuration
//	change.go        nodes that are removed or get a new address
//	witness.go       which nodes are witnesses
//	haproxy.go       the configuration of the HAProxy in front of the nodes
//	update.go        the changes to existing files
//	yaml_text.go     edits of a node's file that keep the operator's text
//	haproxy_edit.go  the same for the HAProxy file
//	steps.go         the instructions for the operator
package clusterinit
