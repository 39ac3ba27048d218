// Package imports adds the records of another database or application.
package imports
