// Package retaining compacts and expires machines.
package retaining
