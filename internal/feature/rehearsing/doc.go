// Package rehearsing tries a release on the stored machines.
package rehearsing
