// Package importing adds the records of another database or application.
package importing
