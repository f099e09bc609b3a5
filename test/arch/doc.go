// Package arch tests the layout of the repository: the imports between packages, and the rules for tests.
// docs/architecture.md has the map of the packages.
package arch
