// Package checks has the tests of the scripts behind make check, make release and CI. The packages below it check this project,
// and are of no use to other programs: repo, mutants and upgrade are checks, and the others support them.
package checks
