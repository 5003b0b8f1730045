// Package godoc has only tests. They generate docs/reference/go*.md from the declarations and comments of the public
// packages, and check that these packages are readable on pkg.go.dev.
package godoc
